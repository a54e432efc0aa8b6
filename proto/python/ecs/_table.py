"""Reads CSV, TSV and JSON Lines as spreadsheets and programs save them."""

from __future__ import annotations

import collections
import contextlib
import csv
import dataclasses
import itertools
import json
import os
import re
import warnings
from collections.abc import Iterator
from pathlib import Path

from ._options import LocalPath

_SEARCHED_ROWS = 100
_MOST_DETAILS = 10
_SEPARATOR_LINE = re.compile(r'(?i)"?sep=([^"\n])"?[,;\t ]*\n')  # tells Excel the separator
_BEGINS_AS_JSON = re.compile(r"""\s*((//|#).*\n\s*)*((\[\s*)?\{\s*["'}]|\[\s*["\[])""")
_COLUMN_NAME = re.compile(r"\s*(([^\W\d]|#)[\w\s()%-]*)?")
_VALUE = re.compile(r"^(?!(19|20)\d\d$)[\d\s.,:/+-]*\d\s*$|://")  # years often name columns
_TOTALS = re.compile(r"(?i)\s*((grand )?totals?|sum|summe|gesamt):?\s*")
_UNITS = re.compile(r"\s*(\(\D+\)|\[[^\d\"]+\]|:?---+:?|[$€£%])?\s*")
_OTHER_FORMATS = {
    b"PK\x03\x04": "a workbook or a zip archive", b"\xd0\xcf\x11\xe0": "a workbook",
    b"\x1f\x8b": "compressed with gzip", b"PAR1\x15": "a Parquet file", b"<?xml": "XML", b"```": "Markdown",
}


def read_table(
    path: LocalPath, *, separator: str | None = None, header_line: int | None = None, encoding: str | None = None
) -> list[dict[str, str]]:
    """Return the rows of a table as inputs for `map`. The content decides the format, and cells stay text.

    If the file can be read in two ways, a ValueError names the argument that decides. Lines count from 1.
    """
    if separator is not None and len(separator) != 1 or header_line is not None and header_line < 1:
        raise ValueError("separator must be one character, and header_line at least 1")
    try:
        text = _decode(Path(path).read_bytes(), encoding)
        if _BEGINS_AS_JSON.match(text) and not separator and not header_line:
            return list(_json_rows(text))
        if not text.strip():
            return []
        lines = [line + "\n" for line in text.split("\n")]
        if told := _SEPARATOR_LINE.match(text):
            separator, lines[0] = separator or told[1], "\n"
        return _rows(lines, _find_header(lines, separator, header_line), os.fspath(path))
    except ValueError as error:
        raise ValueError(f"{os.fspath(path)}: {error}") from None


def _decode(data: bytes, encoding: str | None) -> str:
    for beginning, kind in _OTHER_FORMATS.items():
        if data.startswith(beginning):
            raise ValueError(f"it is {kind}: save the table as CSV in UTF-8")
    encoding = encoding or ("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8")
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError as error:
        line = 1 + data.count(b"\n", 0, error.start)
        raise ValueError(f'line {line} is not {encoding}: pass its encoding, such as encoding="cp1252"') from None
    if "\0" in text:
        raise ValueError('it has NUL bytes: save it as UTF-8, or pass its encoding, such as encoding="utf-16-le"')
    return re.sub("(?m)^\ufeff+", "", re.sub("\r\n?", "\n", text))


@dataclasses.dataclass(frozen=True)
class _Record:
    line: int
    cells: list[str]
    separator: str

    @property
    def filled(self) -> int:
        return sum(1 for cell in self.cells if cell.strip())

    @property
    def is_like_a_header(self) -> bool:
        return all(_COLUMN_NAME.fullmatch(cell) for cell in self.cells)

    @property
    def has_values(self) -> bool:
        return any(_VALUE.search(cell) for cell in self.cells)


def _records(lines: list[str], first: int, separator: str, aligned: bool = False) -> Iterator[_Record]:
    """Yield the rows that are not empty, from the line `first` on."""
    rest = itertools.islice(lines, first - 1, None)
    reader, line = csv.reader(rest, delimiter=separator, strict=True, skipinitialspace=aligned), first
    try:
        for cells in reader:
            if any(cell.strip() for cell in cells):
                yield _Record(line, [cell.rstrip(" ") for cell in cells] if aligned else cells, separator)
            line = first + reader.line_num
    except csv.Error as error:
        if "field limit" in str(error):
            raise ValueError(f"line {line} has an open quote, or a cell beyond csv.field_size_limit()") from None
        raise ValueError(
            f"line {line} has a cell that begins with a quote but does not end with one: "
            "put the whole cell in quotes, and double each quote inside it"
        ) from None


def _find_header(lines: list[str], separator: str | None, header_line: int | None) -> _Record:
    """Return the header in the reading that has the most rows of its width."""
    readings = []
    for each in separator or ",;\t|":
        rows: list[_Record] = []
        with contextlib.suppress(ValueError):  # the separator is wrong, or the error comes again later
            rows.extend(itertools.islice(_records(lines, header_line or 1, each, each != " "), _SEARCHED_ROWS))
        if rows and len((body := rows if header_line else _without_title(rows))[0].cells) > 1:
            width = len(body[0].cells)
            readings.append((sum(_fit(row, width) for row in body), body))
    readings.sort(key=lambda reading: -reading[0])
    if len(readings) > 1 and readings[0][0] == readings[1][0]:
        first, second = (body[0].separator for _, body in readings[:2])
        raise ValueError(f"both {first!r} and {second!r} may separate the columns: choose one with separator")
    # A table with one column has no separator, so it gets a character that stands in no text.
    single = itertools.islice(_records(lines, header_line or 1, separator or "\uffff"), _MOST_DETAILS)
    body = readings[0][1] if readings else list(single)
    if not body or header_line not in (None, body[0].line):
        raise ValueError(f"line {header_line or 1} is empty: name the line with the columns' names with header_line")
    if not header_line:
        _check_title(lines, body)
        _check_unambiguous(lines, body)
    return body[0]


def _fit(row: _Record, width: int) -> int:
    """A row that only has further empty cells fits too, but not as well."""
    return 2 if len(row.cells) == width else int(row.filled <= width < len(row.cells))


def _check_title(lines: list[str], body: list[_Record]) -> None:
    """What seems a title may be the header: of one column with commas in its cells, or of columns without names."""
    header = body[0]
    first = next(_records(lines, 1, header.separator, header.separator != " "))
    if first.line == header.line or not first.is_like_a_header:
        return
    is_set_off = _follows_a_gap(lines, header) or len(first.cells) == len(header.cells)
    columns = zip(*([bool(re.search(r"\d", cell)) for cell in row.cells] for row in body))
    names_numbers = any(not digits[0] and 2 * sum(digits) >= len(digits) for digits in columns)
    if header.has_values or not is_set_off and not names_numbers:
        raise _two_headers(first, header)


def _follows_a_gap(lines: list[str], row: _Record) -> bool:
    return not lines[row.line - 2].strip(" \n" + row.separator)


def _two_headers(first: _Record, second: _Record) -> ValueError:
    return ValueError(f"line {first.line} or line {second.line} may be the header: choose with header_line")


def _check_unambiguous(lines: list[str], body: list[_Record]) -> None:
    """Details above a table can be as wide as it is. An empty row then comes before names that values follow."""
    for row, below in zip(body[1:_MOST_DETAILS], body[2:]):
        if _follows_a_gap(lines, row):
            # Above a single column, a title has the same shape as the header.
            below_one_cell = row is body[1] and len(body[0].cells) == 1 and not _follows_a_gap(lines, below)
            if row.is_like_a_header and row.filled >= below.filled and (below_one_cell or not below.is_like_a_header):
                raise _two_headers(body[0], row)
            return


def _without_title(rows: list[_Record]) -> list[_Record]:
    """A title is narrower than the table. Unless a row of names follows it, it is the header of faulty rows."""
    widths = collections.Counter(len(row.cells) for row in rows)
    wide = [width for width in widths if width > 1 and widths[width] > 1]
    width = max(wide, key=lambda each: (widths[each], each), default=1)
    filled = max((row.filled for row in rows if len(row.cells) == width), default=1)
    for at, row in enumerate(rows):
        if len(row.cells) >= filled and 2 * row.filled > filled:
            is_set_off = at > 0 and (row.line > rows[at - 1].line + 1 or len(rows[at - 1].cells) == len(row.cells))
            has_names = not row.has_values and at <= widths[width]
            is_table = 2 * widths[width] > len(rows) - at and (is_set_off or has_names)
            # pandas leaves the first column without a name, while a title begins there.
            return rows[at:] if is_table and (rows[0].cells[0] or len(rows[0].cells) > 2) else rows
    return rows


def _rows(lines: list[str], header: _Record, file: str) -> list[dict[str, str]]:
    names = [cell.strip() for cell in header.cells]
    for name, count in collections.Counter(filter(None, names)).items():
        if count > 1:
            raise ValueError(f"{count} columns in line {header.line} have the name {name!r}: rename them")
    notes: dict[str, int] = {}  # the first line to which each applies
    if "".join(lines[:header.line - 1]).strip():
        notes["is the header, and the lines above it are left out"] = header.line
    aligned = lines[header.line - 1].count(header.separator + " ") >= max(1, header.filled - 1)
    rows: list[dict[str, str]] = []
    exact, long, record = 0, 0, header
    for record in itertools.islice(_records(lines, header.line, header.separator, aligned), 1, None):
        cells = record.cells
        if len(names) > 1 and [cell.strip() for cell in cells] == names:
            notes.setdefault("repeats the header, and such rows are left out", record.line)
            continue
        # Some programs end every row with a separator. If only some rows have one more, their cells may have moved.
        exact, long = exact or len(cells) == len(names), record.line if len(cells) > len(names) else long
        if exact and long or "".join(cells[len(names):]).strip():
            raise ValueError(
                f"line {long} has more cells than the {len(names)} of the header in line {header.line}: "
                "put quotes around a cell that has the separator in it, or pass header_line"
            )
        if any(names[len(cells):]):
            notes.setdefault("has fewer cells than the header, so its row lacks some columns", record.line)
        if not rows and all(_UNITS.fullmatch(cell) for cell in cells):
            notes["looks like units or a rule below the header, but is a row like all others"] = record.line
        rows.append({name: cell for name, cell in zip(names, cells) if name})
    if rows and _TOTALS.fullmatch(record.cells[0]):
        notes["looks like totals, but is a row like all others"] = record.line
    for note, line in notes.items():
        warnings.warn(f"{file}: line {line} {note}", stacklevel=3)
    return rows


class _Number(str):
    """A number of JSON as the file spells it."""


def _json_rows(text: str) -> Iterator[dict[str, str]]:
    """Yield a row for each object, which may have several lines or stand in an array."""
    decoder = json.JSONDecoder(
        parse_int=_Number, parse_float=_Number, parse_constant=_Number, object_pairs_hook=_unique
    )
    beginning, end = re.compile(r"\S"), 0
    while found := beginning.search(text, end):
        try:
            value, end = decoder.raw_decode(text, found.start())
            for row in value if isinstance(value, list) else [value]:
                if not isinstance(row, dict):
                    raise ValueError("each line must begin with { and end with }")
                if row:
                    yield {name: _json_cell(cell) for name, cell in row.items()}
        except (ValueError, RecursionError) as error:
            line = 1 + text.count("\n", 0, found.start())
            raise ValueError(f"line {line} is not an object of JSON Lines: {error}") from None


def _unique(members: list[tuple[str, object]]) -> dict[str, object]:
    if len(unique := dict(members)) < len(members):
        [(name, _)] = collections.Counter(name for name, _ in members).most_common(1)
        raise ValueError(f"two members have the name {name!r}")
    return unique


def _json_cell(value: object) -> str:
    return "" if value is None else str(value) if isinstance(value, str) else _compact(value)


def _compact(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{_compact(name)}:{_compact(member)}" for name, member in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_compact, value)) + "]"
    return value if isinstance(value, _Number) else json.dumps(value, ensure_ascii=False)
