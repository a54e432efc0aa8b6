"""Follows values through the variables of a shell, as in cmd/ecsctl/batch/script/variables.go."""

from __future__ import annotations

import posixpath
import re

from ._programs import program_at

# While a command is read, a character for private use stands in each place, so that it survives the removal of quotes.
FIRST_PLACE = 0x100000
PLACE = re.compile("[\U00100000-\U0010ffff]")

UNKNOWN = "\ufffd"
"""Ends the result of an expansion. Before it stand the places whose values the result may have."""


def places(text: str) -> str:
    """Return each place of a text once."""
    return "".join(sorted(set(PLACE.findall(text))))


class Variables:
    """The places whose values each variable may hold. The name 1 stands for all arguments."""

    def __init__(self) -> None:
        self._places: dict[str, str] = {}

    def assign(self, name: str, *texts: str) -> None:
        """Note that a variable may hold the values in some texts."""
        self._places[name] = places(self._places.get(name, "") + "".join(texts))

    def held(self, source: str) -> str:
        """Return the places of the variables that a part of a script reads."""
        names = re.findall(r"(?a)\$\{?([A-Za-z_]\w*|[0-9@*])", source)
        return "".join(self._places.get("1" if name < "A" else name, "") for name in names)

    def result(self, source: str) -> str:
        """Return what stands for the result of an expansion."""
        return places(source + self.held(source)) + UNKNOWN


def after_xargs(words: list[str], stdin: str) -> list[str]:
    """Return the command that xargs -I makes with its input. Return other commands as they are."""
    start, is_xargs = program_at(words), False
    for word, following in zip(words[:start], words[1:]):
        is_xargs |= posixpath.basename(word) == "xargs"
        if is_xargs and (found := re.match("(?:-[0rt]*[Ii]|--replace=?)(.*)", word)):
            mark = found[1] or (following if word.endswith("I") else "{}")
            return [each.replace(mark, places(stdin) + UNKNOWN) for each in words[start:]]
    return words
