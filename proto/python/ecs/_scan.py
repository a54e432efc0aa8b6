"""Splits the lines of CSV or TSV into cells, by the rules of ecsctl (cmd/ecsctl/batch/table/scan.go).

The module csv does not serve here. It limits the size of a cell for the whole program, and it either refuses a cell
such as "Emma" by Austen, or lets a quote that is never closed swallow the rest of the file.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator

_UP_TO_A_SINGLE_QUOTE = re.compile(r'[^"]*(?:""[^"]*)*')


@dataclasses.dataclass(frozen=True)
class Record:
    """A row with the numbers of its first and last line. `strays` cells begin with a quote that is only text."""

    line: int
    last_line: int
    cells: list[str]
    separator: str
    strays: int = 0

    @property
    def filled(self) -> int:
        """How many cells have more than white space."""
        return sum(1 for cell in self.cells if cell.strip())


def records(lines: list[str], first: int, separator: str, aligned: bool = False) -> Iterator[Record]:
    """Yield the rows that are not empty, from the line `first` on. Each line has to end with a line break.

    With `aligned`, the spaces around a cell without quotes are dropped.
    """
    while first <= len(lines):
        if aligned or '"' in lines[first - 1]:
            record = _record(lines, first, separator, aligned)
        else:
            record = Record(first, first, lines[first - 1][:-1].split(separator), separator)
        if "".join(record.cells).strip():
            yield record
        first = record.last_line + 1


def _record(lines: list[str], first: int, separator: str, aligned: bool) -> Record:
    cells: list[str] = []
    line, at, strays = first, 0, 0
    while at < len(text := lines[line - 1]):
        while aligned and text[at] == " ":
            at += 1
        end = _end_of_cell(text, at, separator)
        cell = text[at:end].rstrip(" ") if aligned else text[at:end]
        if cell.lstrip(" ").startswith('"'):
            if quoted := _quoted(lines, line, text.index('"', at) + 1, separator):
                cell, line, end = quoted
            else:
                strays += 1
        cells.append(cell)
        at = end + 1
    return Record(first, line, cells, separator, strays)


def _quoted(lines: list[str], first: int, at: int, separator: str) -> tuple[str, int, int] | None:
    """Return the cell after a quote, with the line and the place of its end, or None if its quotes are only text."""
    parts = []
    for line in range(first, len(lines) + 1):
        text = lines[line - 1]
        found = _UP_TO_A_SINGLE_QUOTE.match(text, at if line == first else 0)
        assert found  # the pattern matches the empty text too
        parts.append(found[0])
        if found.end() == len(text):
            continue
        inside, end = "".join(parts), _end_of_cell(text, found.end() + 1, separator)
        if not text[found.end() + 1:end].strip():
            return inside.replace('""', '"'), line, end
        if inside.endswith("\\"):
            raise ValueError(
                f'line {first} writes a quote inside a cell as \\", but CSV doubles it: '
                'export the table with " as the escape character, or as JSON Lines'
            )
        if line == first and separator not in inside:
            return None
        break
    raise ValueError(
        f"line {first} has a cell that begins with a quote but does not end with one: "
        "put the whole cell in quotes, and double each quote inside it"
    )


def _end_of_cell(text: str, at: int, separator: str) -> int:
    end = text.find(separator, at)
    return end if end >= 0 else len(text) - 1
