"""Finds the places at which an input becomes a part of a program's code, by the rules of cmd/ecsctl/batch/script."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Mapping, Sequence

from . import _programs as programs
from ._pattern import Pattern
from ._shell import EXPANDED, FIRST_PLACE, OPERAND, PLACE, PLAIN, Limit, Reader, is_value

# A string or a comment in the usual syntax of programming languages.
_LITERAL = re.compile(
    r"(?sa)(?:#|//)[^\n]*|`[^`]*`|(?:\b[rR]?[fF][rR]?)?"
    r'(?:""".*?"""|' r"'''.*?'''|" r'"(?:[^"\\]|\\.)*"|' r"'(?:[^'\\]|\\.)*')"
)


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
        self._restrictions: list[tuple[str, re.Pattern[str], programs.Program]] = []
        words = [self._marked(word) for word in command]
        # The client can't see the entrypoint of an image, but a flag -c before several words suggests a shell.
        if len(words) > 1 and words[0] == "-c" and " " in words[1]:
            words.insert(0, "sh")
        self._command(words, outermost=True)

    def check(self, values: Mapping[str, str], placeholder: str) -> None:
        """Raise ValueError if a program would interpret one of an item's values."""
        for name, rule, program in self._restrictions:
            if rule.search(values[name]):
                place = "{" + name + "}" if name else placeholder
                safe = [program.name, *(word.replace("{}", place) for word in program.language.safe)]
                raise ValueError(
                    f"{program.name} would interpret {values[name][:200]!r} as code, because {place} stands inside "
                    f"its script; pass the value as data instead: {safe}"
                )

    def _marked(self, word: Pattern) -> str:
        texts = [re.sub("[\U00100000-\U0010ffff]", "x", text) for text in word.texts]
        marked = texts[0]
        for name, text in zip(word.names, texts[1:]):
            marked += chr(FIRST_PLACE + len(self._names)) + text
            self._names.append(name)
        return marked

    def _name(self, mark: str) -> str:
        return self._names[ord(mark) - FIRST_PLACE]

    def _limit(self, program: programs.Program) -> Limit:
        def limit(text: str, rule: str) -> None:
            self._restrictions += [(self._name(mark), re.compile(rule), program) for mark in PLACE.findall(text)]

        return limit

    def _command(self, words: list[str], outermost: bool = False) -> bool:
        """Read the words of a command. Report whether the result of an expansion becomes code."""
        name, args = programs.without_wrappers(words)
        if name in programs.JOIN_WORDS:  # the inputs of the outermost one may be commands
            code = " ".join(arg for arg in args if not (outermost and is_value(arg)))
            Reader(self._limit(programs.Program("sh", programs.SHELL)), self._command).read(code)
            return EXPANDED in code
        for at, word in enumerate(words):  # any program, such as env or timeout, may come first
            if not (program := programs.program_of(word)):
                continue
            codes, args = program.language.split(words[at + 1:])
            for code in codes:
                self._code(code, args, program)
            if codes:  # the rest are its arguments
                return EXPANDED in "".join(codes)
        return False

    def _code(self, code: str, args: list[str], program: programs.Program) -> None:
        if is_value(code):  # the inputs are scripts
            return
        if not program.language.is_shell:
            _read_other(code, program.language, self._limit(program))
            return
        expected = Reader(self._limit(program), self._command).read(code)
        if not args or re.search(r"\$\{?0", code):
            return
        found = PLACE.search(args[0])
        if found and (expected or not PLACE.search(code)):
            self.lost = Lost(program.name, self._name(found[0]), expected)


def _read_other(code: str, language: programs.Language, limit: Limit) -> None:
    """Read code that is not for a POSIX shell. Only strings are known, and all else is taken for an expression."""
    outside = _LITERAL.sub("", code)
    if re.search("[\"']", outside):  # the strings are not where they seem to be
        limit(code, OPERAND)
        return
    limit(outside, OPERAND)
    for text in _LITERAL.findall(code):
        if PLACE.search(text):
            limit(text, _rule_in(text, language))


def _rule_in(literal: str, language: programs.Language) -> str:
    if literal[0] in "#/`":
        return PLAIN
    special = {'"': language.special, "'": ""}.get(literal[0], "{}")  # the others are f-strings
    before = literal[:literal.rindex(PLACE.findall(literal)[-1])]
    if special and re.search(r"\{|\$\(", before) or "\\(" in before:
        return OPERAND
    return r"[\\\r\n" + literal[-1] + re.escape(special) + "]"
