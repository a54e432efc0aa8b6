"""The programs that take code as an argument, as in cmd/ecsctl/batch/script/programs.go."""

from __future__ import annotations

import dataclasses
import posixpath
import re

JOIN_WORDS = ("eval", "let", "trap", "ssh", "watch")
"""These give their arguments to a shell as one script."""

# This may stand before the name of the program that a command runs.
_WRAPPER = re.compile(
    r"(?a)\w+=|-|\d|"
    r"([{!]|if|then|elif|else|while|until|do|time|exec|command|builtin|env|sudo|busybox|timeout|nice|nohup)\Z"
)
_FILE = re.compile(r"(?a)[\w/.-]+\.[a-zA-Z]+")  # the flags after it are its own, and not the interpreter's
_FILTER_VALUES = {"-v": 1, "-F": 1, "--indent": 1, "--arg": 2, "--argjson": 2, "--slurpfile": 2, "--rawfile": 2}


@dataclasses.dataclass(frozen=True)
class Language:
    """The programs that take code of one kind."""

    names: str  # separated by spaces, and without a version
    flag: str  # comes before the code; without one, the code is the first operand
    safe: list[str]  # the arguments that pass the value {} as data
    special: str = ""  # what is interpreted between double quotes, besides the quote and the backslash
    is_shell: bool = False

    def split(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Return the arguments that are code. For a shell, also return the arguments of that code."""
        if self is SHELL:
            return _shell_script(args)
        return self._after_flags(args) if self.flag else _first_operand(args), []

    def _after_flags(self, args: list[str]) -> list[str]:
        takes_operands = self is _DATABASE or self.is_shell  # such as the name of a database or a user
        codes, at = [], 0
        while at < len(args):
            arg, before = args[at], args[at - 1] if at else ""
            found = re.match(f"(?:{self.flag})=?", arg)
            may_be_a_value = before.startswith("-") and before != "--" and not _FILE.fullmatch(arg)
            if found and found[0] != arg:
                codes.append(arg[found.end():])
            elif found and at + 1 < len(args):
                at += 1
                codes.append(args[at])
            elif not takes_operands and (arg == "-m" or program_of(arg) or not (arg[:1] == "-" or may_be_a_value)):
                break
            at += 1
        return codes


@dataclasses.dataclass(frozen=True)
class Program:
    """An interpreter under the name that the command has for it."""

    name: str
    language: Language


SHELL = Language(
    "sh ash bash rbash dash hush zsh ksh mksh yash posh", "", ["-c", '... "$1"', "sh", "{}"], is_shell=True
)
_DATABASE = Language("psql mysql mariadb duckdb", "-c|-e|--command|--execute", ["-v", "value={}", "..."])
_LANGUAGES = [
    SHELL,
    _DATABASE,
    Language("su runuser flock", "-l?c|--command", ["-c", '... "$VARIABLE"'], is_shell=True),
    Language("fish csh tcsh", "-[a-z]*c|--command", ["-c", '... "$argv[1]"', "{}"], "$`!"),
    Language("python pypy", "-[bBdEiIOPqsSuv]*c", ["-c", "import sys; ... sys.argv[1]", "{}"]),
    Language("node nodejs bun", "-pe|-e|-p|--eval|--print", ["-e", "... process.argv[1]", "--", "{}"]),
    Language("deno", "eval", ["eval", "... Deno.args[0]", "{}"]),
    Language("perl", "-[alnpstw0-9]*[eE]", ["-e", "... $ARGV[0]", "--", "{}"], "$@"),
    Language("ruby", "-[alnpsw]*e", ["-e", "... ARGV[0]", "--", "{}"], "#"),
    Language("php", "-r", ["-r", "... $argv[1]", "--", "{}"], "$"),
    Language("R Rscript", "-e", ["-e", "... tail(commandArgs(), 1)", "--args", "{}"]),
    Language("julia", "-e|-E|--eval", ["-e", "... ARGS[1]", "--", "{}"], "$"),
    Language("lua luajit", "-e", ["script.lua", "{}"]),
    Language("pwsh powershell", "-[cC]ommand|-c", ["-File", "script.ps1", "{}"], "$`"),
    Language("jq", "", ["--arg", "value", "{}", "... $value"]),
    Language("awk gawk mawk nawk", "", ["-v", "value={}", "... value"]),
]


def program_of(word: str) -> Program | None:
    """Return the interpreter that a word names."""
    name = posixpath.basename(word)
    return next((Program(name, each) for each in _LANGUAGES if name.rstrip("0123456789.") in each.names.split()), None)


def without_wrappers(words: list[str]) -> tuple[str, list[str]]:
    """Return the name and the arguments of the program that a command runs."""
    for at, word in enumerate(words):
        name = posixpath.basename(word)
        if not _WRAPPER.match(word) and not _WRAPPER.match(name):
            return name, words[at + 1:]
    return "", []


def reads_code_from_stdin(words: list[str]) -> bool:
    """Report whether a command runs what it gets through a pipe or a here-document."""
    name, args = without_wrappers(words)
    if not (program := program_of(name)):
        return name in (".", "source", "ssh")
    if program.language.split(args)[0]:
        return False
    has_file = any(not arg.startswith("-") and arg != "pipefail" for arg in args)
    return not has_file or program.language is _DATABASE or "-" in args or "-s" in args


def _shell_script(args: list[str]) -> tuple[list[str], list[str]]:
    """Return the first operand of a shell that has the option -c, and what follows it."""
    has_script, at = False, 0
    while at < len(args) and args[at].startswith(("-", "+")):
        if args[at].startswith("--"):
            at += args[at] in ("--rcfile", "--init-file")
        else:
            has_script = has_script or "c" in args[at]
            at += args[at].lower().count("o")
        at += 1
    return (args[at:at + 1], args[at + 1:]) if has_script else ([], [])


def _first_operand(args: list[str]) -> list[str]:
    at = 0
    while at < len(args) and args[at].startswith("-"):
        if args[at] in ("-f", "--from-file"):
            return []
        at += 1 + _FILTER_VALUES.get(args[at], 0)
    return args[at:at + 1]
