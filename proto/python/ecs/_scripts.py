"""Finds the places at which an input becomes a part of a program's code, by the rules of cmd/ecsctl/batch/script."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence

from . import _programs as programs
from ._pattern import Pattern
from ._shell import ACCEPT_PLAIN, OPERAND, PLAIN, Limit, Reader, distrust, is_value
from ._variables import FIRST_PLACE, PLACE, UNKNOWN, Variables, after_xargs

# A string or a comment in the usual syntax of programming languages.
_LITERAL = (
    r"(?sa)#[^\n]*|`[^`]*`|(?:\b[rR]?[fF][rR]?)?"
    r'(?:""".*?"""|' r"'''.*?'''|" r'"(?:[^"\\]|\\.)*"|' r"'(?:[^'\\]|\\.)*')"
)
# The usual ways to run a string as a command or as code.
_RUNS_STRINGS = re.compile(
    r"(?a)\b(?:system|popen|exec|execSync|shell_exec|passthru|getoutput|getstatusoutput|os\.execute|qx|eval)\b|"
    r"\bshell\s*[=:]\s*[Tt]rue|\|\s*getline"
)
_BEFORE_COMMAND = ("-exec", "-execdir", "--", "run")  # after these, programs such as find have a command
_NOT_PLAIN = re.compile(PLAIN)


@dataclasses.dataclass(frozen=True)
class Lost:
    """A value follows the script of a shell, and so becomes a $0 that the script does not read."""

    shell: str
    column: str  # or "" for the input
    expected: bool  # the script reads $1 or the like


class Scripts:
    """What is known about the code in a whole command, including its entrypoint."""

    def __init__(self, command: Sequence[Pattern]) -> None:
        self.lost: Lost | None = None
        self._names: list[str] = []  # the column of each place, or "" for the input
        self._variables = Variables()
        self._programs: dict[tuple[str, str], programs.Program] = {}  # by column and rule
        words = [self._marked(word) for word in command]
        if _suggests_shell(words):  # the client can't see the entrypoint of an image
            words.insert(0, "sh")
        for _ in range(2):  # a loop or a function may read a variable that is set further down
            self._command(words, "")
        self._rules = [(name, re.compile(rule)) for name, rule in self._programs]
        self._rules_for_plain = [(name, rule) for name, rule in self._rules if rule.pattern not in ACCEPT_PLAIN]

    def check(self, values: Mapping[str, str], placeholder: str) -> None:
        """Raise ValueError if a program would interpret one of an item's values."""
        if not self._rules:
            return
        for name, rule in self._rules if _NOT_PLAIN.search("".join(values.values())) else self._rules_for_plain:
            if rule.search(values[name]):
                place = "{" + name + "}" if name else placeholder
                raise ValueError(_refusal(self._programs[name, rule.pattern], values[name], place))

    def _marked(self, word: Pattern) -> str:
        texts = [PLACE.sub("x", text) for text in word.texts]
        marked = texts[0]
        for name, text in zip(word.names, texts[1:]):
            marked += chr(FIRST_PLACE + len(self._names)) + text
            self._names.append(name)
        return marked

    def _name(self, mark: str) -> str:
        return self._names[ord(mark) - FIRST_PLACE]

    def _limit(self, program: programs.Program) -> Limit:
        def limit(text: str, rule: str) -> None:
            for mark in PLACE.findall(text):
                self._programs.setdefault((self._name(mark), rule), program)

        return limit

    def _command(self, words: list[str], stdin: str) -> None:
        """Read the words of a command. `stdin` has the places whose values may arrive there."""
        words = after_xargs(words, stdin)
        start = programs.program_at(words)
        for at, word in enumerate(words):  # any program, such as conda, may come first
            program, args = programs.program_of(word), words[at + 1:]
            if at == start and word.endswith(UNKNOWN) and _suggests_shell(args):
                program = programs.Program("sh", programs.SHELL)
            # Without a flag for code, a name such as jq may as well be a file or a pattern.
            runs = at == start or at > 0 and words[at - 1] in _BEFORE_COMMAND
            if not program or not (runs or program.language.flag or program.language is programs.SHELL):
                continue
            codes, rest = program.language.split(args)
            for code in codes:
                self._code(code, rest, stdin, program)
            if not codes and runs and program.language.runs_stdin(args):
                distrust(stdin, self._limit(program))
            if codes and program.language is not programs.ENV:  # the rest are its arguments
                return

    def _code(self, code: str, args: list[str], stdin: str, program: programs.Program) -> None:
        if is_value(code):  # the inputs are scripts
            return
        if not program.language.is_shell:
            _read_other(code, program.language, self._limit(program))
            return
        # A value that is a whole argument was passed as data, so a script that runs it does so on purpose.
        self._variables.assign("1", *(arg for arg in args if not is_value(arg)))
        expected = Reader(self._limit(program), self._command, self._variables, stdin).read(code)
        if not args or re.search(r"\$\{?0", code):
            return
        found = PLACE.search(args[0])
        if found and (expected or not PLACE.search(code)):
            self.lost = Lost(program.name, self._name(found[0]), expected)


def _suggests_shell(args: list[str]) -> bool:
    """Report whether the arguments of an unknown program are the flag -c and a text of several words."""
    return len(args) > 1 and bool(re.fullmatch("-[elux]*c", args[0])) and " " in args[1]


def _refusal(program: programs.Program, value: str, place: str) -> str:
    language = program.language
    safe = [word.replace("{}", place) for word in language.safe]
    on_purpose = ' (if it is meant as code, use eval "$1" or $(($1)))' if language.is_shell else ""
    return (
        f"{program.name} would interpret {value[:200]!r} as code, because {place} stands inside its script; "
        f"pass the value as data instead: {safe if language.instead else [program.name, *safe]}{on_purpose}"
    )


def _read_other(code: str, language: programs.Language, limit: Limit) -> None:
    """Read code that is not for a POSIX shell. Only strings are known, and all else is taken for an expression."""
    literal = re.compile(_LITERAL + r"|//[^\n]*" if language.slashes else _LITERAL)
    outside = literal.sub("", code)
    if not language.is_query and _RUNS_STRINGS.search(outside):
        limit(code, PLAIN)
    if re.search("[\"']", outside):  # the strings are not where they seem to be
        limit(code, OPERAND)
        return
    takes_paths = language is programs.SQLITE and code.startswith(".")  # as .import does
    limit(outside, PLAIN if takes_paths else OPERAND)
    for text in literal.findall(code):
        if PLACE.search(text):
            limit(text, _rule_in(text, language))


def _rule_in(literal: str, language: programs.Language) -> str:
    if language is programs.SQLITE and literal[0] == "'":  # it has no escapes
        return "'"
    if literal[0] in "#/`":
        return PLAIN
    special = {'"': language.special, "'": ""}.get(literal[0], "{}")  # the others are f-strings
    before = literal[:literal.rindex(PLACE.findall(literal)[-1])]
    if special and re.search(r"\{|\$\(", before) or "\\(" in before:
        return OPERAND
    return r"[\\\r\n" + literal[-1] + re.escape(special) + "]"
