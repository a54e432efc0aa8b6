"""The programs that take code as an argument, as in cmd/ecsctl/batch/script/programs.go."""

from __future__ import annotations

import dataclasses
import posixpath
import re

# This may stand before the name of the program that a command runs.
_WRAPPER = re.compile(
    r"(?a)\w+=|-|\d|"
    r"([{!]|if|then|elif|else|while|until|do|time|exec|command|builtin|env|sudo|doas|"
    r"busybox|timeout|nice|ionice|nohup|setsid|stdbuf|xargs)\Z"
)
_WRAPPER_WITH_VALUE = re.compile("-[ugsCDI]|--user|--group|--signal|chroot|gosu|su-exec")
_FILE = re.compile(r"(?a)[\w/.-]+\.[a-zA-Z]+")  # the flags after it are its own, and not the interpreter's
_TAKE_TWO_VALUES = ("--arg", "--argjson", "--slurpfile", "--rawfile")
_NAMES_OF_STDIN = ("-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0")


@dataclasses.dataclass(frozen=True)
class Language:
    """The programs that take code of one kind."""

    names: str  # separated by spaces, and without a version
    flag: str  # comes before the code; without one, the code is the first operand
    safe: list[str]  # the arguments that pass the value {} as data
    special: str = ""  # what is interpreted between double quotes, besides the quote and the backslash
    is_shell: bool = False
    valued: str = ""  # matches the flags whose value is the next argument
    instead: bool = False  # `safe` is a whole command, because arguments can't pass the value
    is_query: bool = False  # it has no functions that run commands
    has_operands: bool = False  # operands, such as the name of a database or a user, may come before the flag
    slashes: bool = False  # comments begin with //

    def split(self, args: list[str]) -> tuple[list[str], list[str]]:
        """Return the arguments that are code. For a shell, also return the arguments of that code."""
        if self is SHELL:
            return _shell_script(args)
        if self.flag:
            return self._after_flags(args), []
        flags, operands = self._cut_flags(args)
        if self is _SOURCE or self is _WATCH and flags & {"-x", "--exec"}:
            return [], []
        if self in (_SSH, SQLITE):  # the first operand is the host or the database
            operands = self._cut_flags(operands[1:])[1]
        elif flags & {"-f", "--from-file"}:
            return [], []
        elif not self.is_shell:
            operands = operands[:1]
        return [" ".join(operands)] if self.is_shell and operands else operands, []

    def runs_stdin(self, args: list[str]) -> bool:
        """Report whether a program that has no code among its arguments runs what it gets through stdin."""
        flags, operands = self._cut_flags(args)
        if self in (_SSH, _SU, _DATABASE, SQLITE) or self is SHELL and "-s" in flags:
            return True
        return operands[0] in _NAMES_OF_STDIN if operands else self is SHELL or bool(self.flag)

    def _cut_flags(self, args: list[str]) -> tuple[set[str], list[str]]:
        """Divide arguments before the first operand."""
        at = 0
        while at < len(args) and args[at].startswith("-") and args[at] != "-":
            at += 3 if args[at] in _TAKE_TWO_VALUES else 2 if re.fullmatch(self.valued, args[at]) else 1
        return set(args[:at]), args[at:]

    def _after_flags(self, args: list[str]) -> list[str]:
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
            elif not self.has_operands and (arg == "-m" or program_of(arg) or not (arg[:1] == "-" or may_be_a_value)):
                break
            at += 1
        return codes


@dataclasses.dataclass(frozen=True)
class Program:
    """An interpreter under the name that the command has for it."""

    name: str
    language: Language


_WITH_ARGUMENT = ["sh", "-c", '... "$1"', "sh", "{}"]

# These are the languages that have rules of their own.
SHELL = Language(
    "sh ash bash rbash dash hush zsh ksh mksh yash posh", "", _WITH_ARGUMENT[1:], is_shell=True, valued=r"-\w*[oO]"
)
ENV = Language("env", "-[iv]*S|--split-string", ["PROGRAM", "{}"], is_shell=True)
SQLITE = Language(
    "sqlite", "", ["python3", "-c", 'import sqlite3, sys; ... execute("... ?", sys.argv[1:])', "{}"],
    valued="--?(?:cmd|init|newline|nullvalue|separator)", instead=True, is_query=True,
)
_SOURCE = Language(". source", "", _WITH_ARGUMENT, is_shell=True, instead=True)
_WATCH = Language("watch", "", ["-x", "PROGRAM", "{}"], is_shell=True, valued=r"-\w*[nq]|--interval")
_SSH = Language(
    "ssh", "", ["sh", "-c", 'printf %s "$1" | ssh HOST "$2"', "sh", "{}", 'value=$(cat); ... "$value"'],
    is_shell=True, valued="-[46AaCfGgKkMNnqsTtVvXxYy]*[BbcDEeFIiJLlmOoPpQRSWw]", instead=True,
)
_SU = Language(
    "su runuser", "-[flmpP]*c|--command", ["USER", "-c", '... "$1"', "--", "sh", "{}"], is_shell=True, has_operands=True
)
_DATABASE = Language(
    "psql mysql mariadb duckdb", "-c|-e|--command|--execute", ["-v", "value={}", "..."],
    is_query=True, has_operands=True,
)
_LANGUAGES = [
    SHELL, ENV, SQLITE, _SOURCE, _WATCH, _SSH, _SU, _DATABASE,
    Language("eval let trap", "", _WITH_ARGUMENT, is_shell=True, instead=True),
    Language("flock", "-c|--command", ["FILE", *_WITH_ARGUMENT], is_shell=True, has_operands=True),
    Language(
        "script", "-[aefq]*c|--command", ["env", "VALUE={}", "script", "-c", '... "$VALUE"'],
        is_shell=True, instead=True, has_operands=True,
    ),
    Language("fish csh tcsh", "-[a-z]*c|--command", ["-c", '... "$argv[1]"', "{}"], "$`!"),
    Language("python pypy", "-[bBdEiIOPqsSuv]*c", ["-c", "import sys; ... sys.argv[1]", "{}"], valued="-[WX]"),
    Language("node nodejs bun", "-pe|-e|-p|--eval|--print", ["-e", "... process.argv[1]", "--", "{}"], slashes=True),
    Language("deno", "eval", ["eval", "... Deno.args[0]", "{}"], slashes=True),
    Language("perl", "-[alnpstw0-9]*[eE]", ["-e", "... $ARGV[0]", "--", "{}"], "$@"),
    Language("ruby", "-[alnpsw]*e", ["-e", "... ARGV[0]", "--", "{}"], "#"),
    Language("php", "-r", ["-r", "... $argv[1]", "--", "{}"], "$", slashes=True),
    Language("R Rscript", "-e", ["-e", "... tail(commandArgs(), 1)", "--args", "{}"]),
    Language("julia", "-e|-E|--eval", ["-e", "... ARGS[1]", "--", "{}"], "$"),
    Language("lua luajit", "-e", ["script.lua", "{}"]),
    Language("pwsh powershell", "-[cC]ommand|-c", ["-File", "script.ps1", "{}"], "$`"),
    Language("jq", "", ["--arg", "value", "{}", "... $value"], valued="--indent", is_query=True),
    # awk -v would interpret the backslashes of a value.
    Language(
        "awk gawk mawk nawk", "", ["env", "VALUE={}", "awk", '... ENVIRON["VALUE"]'], valued="-[vF]", instead=True
    ),
]


def program_of(word: str) -> Program | None:
    """Return the interpreter that a word names."""
    name = posixpath.basename(word)
    if name == "script" and word not in (name, "/usr/bin/script"):  # it is the user's own
        return None
    unversioned = name.rstrip("0123456789.") or name
    return next((Program(name, each) for each in _LANGUAGES if unversioned in each.names.split()), None)


def program_at(words: list[str]) -> int:
    """Return the index of the program that a command runs, or the number of words if there is none."""
    at = 0
    while at < len(words):
        name = posixpath.basename(words[at])
        if _WRAPPER_WITH_VALUE.fullmatch(name):
            at += 1
        elif not _WRAPPER.match(words[at]) and not _WRAPPER.match(name):
            return at
        at += 1
    return len(words)


def without_wrappers(words: list[str]) -> tuple[str, list[str]]:
    """Return the name and the arguments of the program that a command runs."""
    name, *args = words[program_at(words):] or [""]
    return posixpath.basename(name), args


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
