"""Reads CSV, TSV and JSON Lines as spreadsheets and programs save them."""

from __future__ import annotations

import collections
import contextlib
import itertools
import json
import os
import re
import warnings
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path

from ._options import LocalPath
from ._scan import Record, records

_SEARCHED_ROWS = 100
_MOST_DETAILS = 10
_USUAL_SEPARATORS = ",;\t|"
_SEPARATOR_LINE = re.compile(r'(?i)"?sep=([^"\n])"?[,;\t ]*\n')  # tells Excel the separator
_BEGINS_AS_JSON = re.compile(r"""\s*((//|#).*\n\s*)*((\[\s*)?\{\s*["'}]|\[\s*["\[])""")
_COLUMN_NAME = re.compile(r"\s*(([^\W\d]|#)[\w\s()%-]*)?")
_SHORT_TEXT = re.compile(r"\S+|[^\s\d]+( [^\s\d]+){1,3}")  # such as file.name or "Full name:"
_NUMBER = re.compile(r"\s*-?\d[\d.,]*\s*")
_VALUE = re.compile(r"^(?!(19|20)\d\d$)[\d\s.,:/+-]*\d\s*$|://")  # years often name columns
_TOTALS = re.compile(r"(?i)\s*((grand )?totals?|sum|summe|gesamt):?\s*")
_UNITS = re.compile(r"\s*(\(\D+\)|\[[^\d\"]+\]|:?---+:?|[$€£%])?\s*")
_LIKE_UNITS = "looks like units or a rule below the header"
_OTHER_FORMATS = {
    b"PK\x03\x04": "a workbook or a zip archive", b"\xd0\xcf\x11\xe0": "a workbook",
    b"\x1f\x8b": "compressed with gzip", b"PAR1\x15": "a Parquet file", b"<?xml": "XML", b"```": "Markdown",
}


class Row(dict[str, str]):
    """A row that knows the number of the line on which it begins."""

    line = 0
    doubt = ""  # says why the row is probably not meant as an item


class Table(list[dict[str, str]]):
    """Rows with their header, which an empty table has too."""

    fieldnames: Sequence[str] = ()
    path = ""  # of the file, which must not be taken for a result


def _row(line: int, cells: Iterable[tuple[str, str]]) -> Row:
    row = Row(cells)
    row.line = line
    return row


def read_table(
    path: LocalPath, *, separator: str | None = None, header_line: int | None = None, encoding: str | None = None
) -> list[dict[str, str]]:
    """Return the rows of a CSV, TSV or JSON Lines file as inputs for `map`. Every cell is returned as text.

    The file may use any usual separator, and may be in UTF-8 or UTF-16. It may have empty rows, and a title above the
    header. You get a warning about lines that are left out or look wrong. Two columns with the name "note" become
    "note.1" and "note.2". The result of each row has the row's line number in `line`.

    If the file can be read in two ways, the call raises a ValueError that says which argument you must pass. The client
    guesses the header from the shape of the file. So you may have to pass `header_line` for a table with one column, or
    for a table whose title is as wide as its rows. Lines count from 1.
    """
    if separator is not None and len(separator) != 1 or header_line is not None and header_line < 1:
        raise ValueError("separator must be one character, and header_line at least 1")
    try:
        text = _decode(Path(path).read_bytes(), encoding)
        breaks = re.findall("\r\n?|\n", text) if "\r" in text and '"' in text else []
        text = re.sub("(?m)^\ufeff+", "", re.sub("\r\n?", "\n", text))
        if _BEGINS_AS_JSON.match(text) and not separator and not header_line:
            return list(_json_rows(text))
        if not text.strip():
            return []
        lines = [line + "\n" for line in text.split("\n")]
        if told := _SEPARATOR_LINE.match(text):
            separator, lines[0] = separator or told[1], "\n"
        table = _rows(lines, breaks, _find_header(lines, separator, header_line), os.fspath(path))
        table.path = os.path.abspath(path)
        return table
    except ValueError as error:
        raise ValueError(f"{os.fspath(path)}: {error}") from None


def resembles_a_table(lines: list[str]) -> tuple[bool, bool]:
    """Report whether the first lines of a file, with their ends, look like a header with rows, and if that is sure."""
    if _SEPARATOR_LINE.match("".join(lines)):
        return True, True
    for separator in _USUAL_SEPARATORS:
        with contextlib.suppress(ValueError):
            rows = _without_title(list(records(lines, 1, separator)))
            alike = sum(len(row.cells) == len(rows[0].cells) for row in rows)
            if alike > max(1, len(rows) / 2) and rows[0].filled > 1 and _is_like_a_header(rows[0]):
                return True, _names_numbers(rows[0], rows[1])
    return False, False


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
    return text


def _is_like_a_header(row: Record) -> bool:
    return all(_COLUMN_NAME.fullmatch(cell) for cell in row.cells)


def _has_values(row: Record) -> bool:
    return any(_VALUE.search(cell) for cell in row.cells)


def _find_header(lines: list[str], separator: str | None, header_line: int | None) -> Record:
    """Return the header in the reading that has the most rows of its width."""
    readings = []
    for each in separator or _USUAL_SEPARATORS:
        rows: list[Record] = []
        with contextlib.suppress(ValueError):  # the separator is wrong, or the error comes again later
            rows.extend(itertools.islice(records(lines, header_line or 1, each, each != " "), _SEARCHED_ROWS))
        if rows and len((body := rows if header_line else _without_title(rows))[0].cells) > 1:
            width = len(body[0].cells)
            # With a wrong separator, the quotes around cells seem to be a part of their text.
            readings.append(((sum(_fit(row, width) for row in body), -sum(row.strays for row in body)), body))
    readings.sort(key=lambda reading: reading[0], reverse=True)
    if len(readings) > 1 and readings[0][0] == readings[1][0]:
        first, second = (body[0].separator for _, body in readings[:2])
        raise ValueError(f"both {first!r} and {second!r} may separate the columns: choose one with separator")
    # A table with one column has no separator, so it gets a character that stands in no text.
    single = itertools.islice(records(lines, header_line or 1, separator or "\uffff"), _MOST_DETAILS)
    body = readings[0][1] if readings else list(single)
    if not body or header_line not in (None, body[0].line):
        raise ValueError(f"line {header_line or 1} is empty: name the line with the columns' names with header_line")
    if not header_line:
        _check_title(lines, body)
        _check_unambiguous(lines, body)
    return body[0]


def _fit(row: Record, width: int) -> int:
    """A row that only has additional empty cells fits too, but not as well."""
    return 2 if len(row.cells) == width else int(row.filled <= width < len(row.cells))


def _check_title(lines: list[str], body: list[Record]) -> None:
    """What seems a title may be the header: of one column with commas in its cells, or of columns without names."""
    header = body[0]
    first = next(records(lines, 1, header.separator, header.separator != " "))
    may_be_a_name = len(first.cells) == 1 and _SHORT_TEXT.fullmatch(first.cells[0].strip())
    if first.line == header.line or not (may_be_a_name or _is_like_a_header(first)):
        return
    is_set_off = _follows_a_gap(lines, header) or len(first.cells) == len(header.cells)
    columns = zip(*([bool(re.search(r"\d", cell)) for cell in row.cells] for row in body))
    names_numbers = any(not digits[0] and 2 * sum(digits) >= len(digits) for digits in columns)
    if _has_values(header) or not is_set_off and not names_numbers:
        raise _two_headers(first, header)


def _follows_a_gap(lines: list[str], row: Record) -> bool:
    return not lines[row.line - 2].strip(" \n" + row.separator)


def _two_headers(first: Record, second: Record) -> ValueError:
    return ValueError(f"line {first.line} or line {second.line} may be the header: choose with header_line")


def _check_unambiguous(lines: list[str], body: list[Record]) -> None:
    """Details above a table can be as wide as it is. An empty row then comes before names that values follow."""
    for row, below in zip(body[1:_MOST_DETAILS], body[2:]):
        if _follows_a_gap(lines, row):
            # Above a single column, a title has the same shape as the header.
            below_one_cell = row is body[1] and len(body[0].cells) == 1 and not _follows_a_gap(lines, below)
            has_names = _is_like_a_header(row) and row.filled >= below.filled
            if has_names and (below_one_cell or not _is_like_a_header(below)):
                raise _two_headers(body[0], row)
            return


def _without_title(rows: list[Record]) -> list[Record]:
    """A title is narrower than the table. Unless a row of names follows it, it is the header of faulty rows."""
    widths = collections.Counter(len(row.cells) for row in rows)
    wide = [width for width in widths if width > 1 and widths[width] > 1]
    width = max(wide, key=lambda each: (widths[each], each), default=1)
    filled = max((row.filled for row in rows if len(row.cells) == width), default=1)
    for at, row in enumerate(rows):
        if len(row.cells) >= filled and 2 * row.filled > filled:
            is_set_off = at > 0 and (row.line > rows[at - 1].line + 1 or len(rows[at - 1].cells) == len(row.cells))
            has_names = not _has_values(row) and at <= widths[width]
            is_table = 2 * widths[width] > len(rows) - at and (is_set_off or has_names)
            # pandas leaves the first column without a name, while a title begins there.
            return rows[at:] if is_table and (rows[0].cells[0] or len(rows[0].cells) > 2) else rows
    return rows


def _rows(lines: list[str], breaks: list[str], header: Record, file: str) -> Table:
    notes: dict[str, int] = {}  # the first line to which each applies
    spelt = [cell.strip() for cell in header.cells]
    names = numbered(spelt, f"line {header.line}", lambda note: notes.setdefault(note, header.line))
    if "".join(lines[:header.line - 1]).strip():
        notes["is the header, and the lines above it are left out"] = header.line
    aligned = _is_aligned(lines, header)
    rows = Table()
    rows.fieldnames = list(filter(None, names))
    exact, long, above, record = 0, 0, header, header
    for record in itertools.islice(records(lines, header.line, header.separator, aligned), 1, None):
        cells, doubt = record.cells, ""
        if [cell.strip() for cell in cells] == spelt:
            if len(names) > 1:  # a single word may well be data
                notes.setdefault("repeats the header, and such rows are left out", record.line)
                continue
            doubt = "repeats the header"
        # Some programs end every row with a separator. If only some rows have one more, their cells may have moved.
        exact, long = exact or len(cells) == len(names), record.line if len(cells) > len(names) else long
        if exact and long or "".join(cells[len(names):]).strip():
            raise ValueError(
                f"line {long} has more cells than the {len(names)} of the header in line {header.line}: "
                "put quotes around a cell that has the separator in it, or pass header_line"
            )
        if any(names[len(cells):]):
            notes.setdefault("has fewer cells than the header, so its row lacks some columns", record.line)
        if not rows and len(cells) > 1 and all(_UNITS.fullmatch(cell) for cell in cells):
            doubt = _LIKE_UNITS
        if len(rows) == 1 and _names_numbers(above, record):
            if above.cells[0].strip():
                notes["looks like names or units, but is a row; if it is the header, pass header_line"] = above.line
            else:
                _doubt(rows[0], _LIKE_UNITS, notes)
        if _seems_several_rows(lines[record.line - 1:record.last_line], header):
            doubt = "has a stray quote, which makes one row of several lines that each look like a row"
        above = record
        rows.append(_row(record.line, (pair for pair in zip(names, _as_saved(record, breaks)) if pair[0])))
        _doubt(rows[-1], doubt, notes)
    if rows and _TOTALS.fullmatch(next(filter(str.strip, record.cells[:-1]), "")):
        _doubt(rows[-1], "looks like totals", notes)
    for note, line in notes.items():
        warnings.warn(f"{file}: line {line} {note}", stacklevel=3)
    return rows


def _doubt(row: dict[str, str], why: str, notes: dict[str, int]) -> None:
    """Mark a row that a batch is to refuse. It is still returned, because the caller may know it and leave it out."""
    if why and isinstance(row, Row):
        row.doubt = why
        notes.setdefault(f"{why}, so a batch takes it only with as_is=True", row.line)


def _as_saved(record: Record, breaks: list[str]) -> list[str]:
    """Return the cells with the line breaks that the file has in them. `breaks` has the end of each line, or none."""
    if not (inside := breaks[record.line - 1:record.last_line - 1]):
        return record.cells
    ends = iter(inside)
    return [re.sub("\n", lambda _: next(ends), cell) for cell in record.cells]


def _is_aligned(lines: list[str], header: Record) -> bool:
    """Report whether a space follows each separator of the header. One inside a name does not count."""
    gap, text = header.separator + " ", "".join(lines[header.line - 1:header.last_line])
    return text.count(gap) - sum(cell.count(gap) for cell in header.cells) >= max(1, header.filled - 1)


def numbered(names: list[str], where: str, note: Callable[[str], object]) -> list[str]:
    """Tell columns with the same name apart. None of them keeps that name, so a command can't get the wrong one."""
    unique = list(names)
    for name, count in collections.Counter(filter(None, names)).items():
        if count > 1:
            for number in range(1, count + 1):
                if f"{name}.{number}" in names:
                    raise ValueError(f"{count} columns in {where} have the name {name!r}: rename them")
                unique[unique.index(name)] = f"{name}.{number}"
            note(f"has {count} columns with the name {name!r}, which become {name + '.1'!r} and so on")
    return unique


def _names_numbers(first: Record, second: Record) -> bool:
    """Report whether a row without digits has text above a number, and does not already count as units."""
    if re.search(r"\d", "".join(first.cells)) or all(_UNITS.fullmatch(cell) for cell in first.cells):
        return False
    return any(text.strip() and _NUMBER.fullmatch(below) for text, below in zip(first.cells, second.cells))


def _seems_several_rows(lines: list[str], header: Record) -> bool:
    """This happens if a program writes no quotes around cells, and two cells have a stray one."""
    separators = len(header.cells) - 1
    return len(lines) > 1 and separators > 0 and all(line.count(header.separator) == separators for line in lines)


class _Number(str):
    """A number of JSON as the file spells it."""


def _json_rows(text: str) -> Iterator[dict[str, str]]:
    """Yield a row for each object, which may have several lines or stand in an array."""
    decoder = json.JSONDecoder(
        parse_int=_Number, parse_float=_Number, parse_constant=_Number, object_pairs_hook=_unique
    )
    beginning, start, end, line = re.compile(r"\S"), 0, 0, 1
    while found := beginning.search(text, end):
        start, line = found.start(), line + text.count("\n", start, found.start())
        try:
            value, end = decoder.raw_decode(text, start)
            for row in value if isinstance(value, list) else [value]:
                if not isinstance(row, dict):
                    raise ValueError("each line must begin with { and end with }")
                if row:
                    cells = {name: _json_cell(cell) for name, cell in row.items()}
                    yield _row(line, cells.items()) if row is value else cells  # the lines in an array are unknown
        except (ValueError, RecursionError) as error:
            raise ValueError(f"line {line} is not an object of JSON Lines: {_cause(error)}") from None


def _cause(error: Exception) -> str:
    if isinstance(error, json.JSONDecodeError):  # its position is the comma or the brace, depending on the version
        if re.match(r",\s*[}\]]", error.doc[error.doc.rfind(",", 0, error.pos + 1):]):
            return "it has a comma before a closing brace or bracket: remove that comma"
    return str(error)


def _unique(members: list[tuple[str, object]]) -> dict[str, object]:
    if len(unique := dict(members)) < len(members):
        [(name, _)] = collections.Counter(name for name, _ in members).most_common(1)
        raise ValueError(f"two fields have the name {name!r}")
    return unique


def _json_cell(value: object) -> str:
    return "" if value is None else str(value) if isinstance(value, str) else _compact(value)


def _compact(value: object) -> str:
    if isinstance(value, dict):
        return "{" + ",".join(f"{_compact(name)}:{_compact(member)}" for name, member in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(_compact, value)) + "]"
    return value if isinstance(value, _Number) else json.dumps(value, ensure_ascii=False)
