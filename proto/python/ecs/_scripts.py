"""Notices commands in which an input becomes a part of a program's code, or does not arrive where it is expected."""

from __future__ import annotations

import posixpath
import re
import warnings

from ._pattern import Pattern

_SHELL = r"(a|ba|da|z|k|mk)?sh"
_OF_PARALLEL = re.compile(r"(?<!\$)\{(\.|/|//|/\.|#)\}")  # the parts of a path, and the number of a job

# The names of interpreters, the flags that their code follows, and how that code can read an argument.
_INTERPRETERS = [
    (_SHELL, r"-[a-zA-Z]*c[a-zA-Z]*", """["sh", "-c", '... "$1"', "sh", "{}"]"""),
    (r"python|pypy", r"-[bBdEiIOPqsSuv]*c", "sys.argv[1]"),
    (r"node|nodejs|bun", r"-pe|-e|-p|--eval|--print", "process.argv[1]"),
    (r"deno", r"eval", "Deno.args[0]"),
    (r"perl", r"-[a-z0-9]*[eE]", "$ARGV[0]"),
    (r"ruby", r"-[a-z]*e", "ARGV[0]"),
    (r"php", r"-r", "$argv[1]"),
    (r"R|Rscript", r"-e", "commandArgs(TRUE)[1]"),
    (r"julia", r"-e|-E|--eval", "ARGS[1]"),
    (r"lua|luajit", r"-e", "os.getenv with ecs.Item(env=...)"),
    (r"pwsh|powershell|fish|t?csh", r"-c|--?[cC]ommand", "ecs.Item(env=...)"),
    (r"psql|mysql|mariadb|duckdb", r"-c|-e|--command|--execute", "a variable of the database's client"),
]

# The code of these is their first operand. The numbers say how many values a flag takes.
_FILTERS = [
    (r"[gmn]?awk", {"-v": 1, "-F": 1}, '["awk", "-v", "x={}", ...]'),
    (r"jq", {"--arg": 2, "--argjson": 2, "--slurpfile": 2, "--rawfile": 2}, '["jq", "--arg", "x", "{}", ...]'),
]


def warn_about_braces(words: list[Pattern], is_table: bool) -> None:
    """Warn about braces that look like a place for a value, but are only text."""
    if found := _OF_PARALLEL.search(" ".join(text for word in words for text in word.texts)):
        warnings.warn(
            f"{found[0]} stays as it is, unlike in GNU parallel: pass dictionaries that have the parts of each input, "
            "or read the item's number from ECS_ITEM_INDEX"
        )
    if is_table and any(word.texts == ["{}"] for word in words):
        warnings.warn("{} stays as it is, because the inputs are dictionaries: write {column} for a cell")


def warn_about_scripts(words: list[Pattern], appends: bool) -> None:
    """Warn if a value is put into code, or becomes $0. A value that is the whole code is meant to be run."""
    texts = ["\0".join(word.texts) for word in words] + ["\0"] * appends
    for at, text in enumerate(texts):  # the interpreter may follow a program such as env or timeout
        program, rest = posixpath.basename(text).rstrip("0123456789."), texts[at + 1:]
        found = [(_after(flag, rest), safe) for name, flag, safe in _INTERPRETERS if re.fullmatch(name, program)]
        found += [(_operand(flags, rest), safe) for name, flags, safe in _FILTERS if re.fullmatch(name, program)]
        for codes, safe in found:
            if any("\0" in code and code != "\0" for code in codes):
                warnings.warn(
                    f"each input becomes a part of the script, so {program} runs any code in it; "
                    f"pass the input separately, and use {safe}"
                )
            elif codes and re.fullmatch(_SHELL, program) and _loses_a_value(codes[-1], rest):
                warnings.warn(
                    "the first argument after a shell's script is $0, so the script does not get the input as $1; "
                    f"use {safe}"
                )
            if codes:  # the rest are its arguments
                return


def _loses_a_value(script: str, args: list[str]) -> bool:
    """Report whether a value follows a shell's script, which does not read $0."""
    follows = any(arg == script and "\0" in following for arg, following in zip(args, args[1:]))
    return follows and not re.search(r"\$\{?0", script)


def _after(flag: str, args: list[str]) -> list[str]:
    """Return the values of a flag, up to the name of a script, whose own flags mean something else."""
    codes, args = [], [arg for arg in args if arg != "--"]
    for before, arg in zip(["", *args], args):
        if re.fullmatch(flag, before):
            codes.append(arg)
        elif attached := re.match(f"(?:{flag})=?", arg):
            codes.append(arg[attached.end():])
        elif arg == "-m" or not arg.startswith("-") and (not before.startswith("-") or re.search(r"\.[a-z]+$", arg)):
            break
    return codes


def _operand(flags: dict[str, int], args: list[str]) -> list[str]:
    at = 0
    while at < len(args) and args[at].startswith("-"):
        if args[at] in ("-f", "--from-file"):
            return []
        at += 1 + flags.get(args[at], 0)
    return args[at:at + 1]
