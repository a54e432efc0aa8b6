"""Reads as much of YAML as ecsctl writes into its file of contexts, and as people add to it by hand.

These are mappings, lists, comments, and strings that fit on one line. Errors never quote the text,
because it contains secrets.
"""

from __future__ import annotations

import re
from typing import Any

_QUOTED = r"""'(?:[^']|'')*'|"(?:[^"\\]|\\.)*\""""
_SCALAR = re.compile(rf"""{_QUOTED}|[^\s'"\[\]{{}}&*!|>#].*?(?=\s+#|\s*$)""")
_FLOW_SCALAR = re.compile(rf"""{_QUOTED}|[^\s'"\[\]{{}}&*!|>#,].*?(?=\s*[,\]}}]|:\s)""")
_KEY = re.compile(rf"""({_QUOTED}|[^\s'"\[{{#].*?)\s*:(?:\s+|$)""")
_ESCAPE = re.compile(r"\\(x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)")
_ESCAPES = dict(zip('0abtnvfre "/\\N_LP', '\0\a\b\t\n\v\f\r\x1b "/\\\x85\xa0\u2028\u2029'))


def parse(text: str) -> Any:
    """Return the dictionaries, lists and strings of a document, or raise a ValueError that names a line."""
    reader = _Reader(text)
    try:
        value = reader.block() if reader.lines else None
        if not reader.lines:
            return value
        reader.take()
    except (ValueError, KeyError):
        pass
    raise ValueError(f"line {reader.number} is not in the form that ecsctl writes")


class _Reader:
    def __init__(self, text: str) -> None:
        self.number = 0
        self.lines = [  # the number, the indentation and the text of each, with the next one at the end
            (number, len(line) - len(line.lstrip(" ")), line.strip())
            for number, line in enumerate(text.split("\n"), 1)
            if line.strip() not in ("", "---") and not line.lstrip().startswith("#")
        ][::-1]

    def take(self) -> str:
        self.number, _, line = self.lines.pop()
        return line

    def indentation(self) -> int:
        return self.lines[-1][1] if self.lines else -1

    def at_item(self, indentation: int) -> bool:
        return self.indentation() == indentation and self.lines[-1][2].startswith("- ")

    def block(self) -> Any:
        indentation = self.indentation()
        items = []
        while self.at_item(indentation):
            items.append(_whole(self.take()[2:]))
        if items:
            return items
        mapping = {}
        while self.indentation() == indentation:
            line = self.take()
            key = _KEY.match(line)
            if not key:
                raise ValueError
            rest, value = line[key.end():], None
            if rest and not rest.startswith("#"):
                value = _whole(rest)
            elif self.indentation() > indentation or self.at_item(indentation):
                value = self.block()
            mapping[_string(key[1])] = value
        return mapping


def _whole(text: str) -> Any:
    value, rest = _value(text.lstrip(), _SCALAR)
    if rest and not rest.startswith("#"):
        raise ValueError
    return value


def _value(text: str, scalar: re.Pattern[str]) -> tuple[Any, str]:
    """Return the value at the beginning of the text, and what follows it."""
    end = {"[": "]", "{": "}"}.get(text[:1])
    if end is None:
        found = scalar.match(text)
        if not found:
            raise ValueError
        return None if found[0] in ("~", "null") else _string(found[0]), text[found.end():].lstrip()
    items, text = [], text[1:].lstrip()
    while not text.startswith(end):
        item, text = _value(text, _FLOW_SCALAR)
        if end == "}":
            if not isinstance(item, str) or not text.startswith(":"):
                raise ValueError
            value, text = _value(text[1:].lstrip(), _FLOW_SCALAR)
            item = (item, value)
        items.append(item)
        if not text.startswith((",", end)):
            raise ValueError
        text = text.removeprefix(",").lstrip()
    return dict(items) if end == "}" else items, text[1:].lstrip()


def _string(text: str) -> str:
    if text.startswith("'"):
        return text[1:-1].replace("''", "'")
    if text.startswith('"'):
        return _ESCAPE.sub(lambda m: chr(int(m[1][1:], 16)) if len(m[1]) > 1 else _ESCAPES[m[1]], text[1:-1])
    return text
