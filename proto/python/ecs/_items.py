"""The forms of an input, and how Python's values become its text."""

from __future__ import annotations

import csv
import dataclasses
import json
import numbers
import os
import re
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Union

from ._frame import Frame
from ._mistakes import Mistakes
from ._options import Argument, Files
from ._pattern import find_column, likely_columns
from ._table import Row, Table, resembles_a_table

_SAMPLED_LINES = 20


@dataclasses.dataclass(frozen=True)
class Item:
    """An input of a batch that has its own variables, standard input or files, in addition to its arguments.

    `env` and `files` are added to the variables and files of the batch, and `stdin` replaces the batch's standard
    input. `name` is returned in the item's result, and is made from the arguments by default. `secret_env` is like
    `env`, but is stored encrypted and never returned. Its values are used as they are, whatever braces they have.
    """

    args: Sequence[Argument] = ()
    env: Mapping[str, str] = dataclasses.field(default_factory=dict)
    stdin: str | bytes | None = None
    files: Files = dataclasses.field(default_factory=dict)
    name: str | None = None
    secret_env: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)


Input = Union[Argument, Sequence[Argument], Mapping[Any, object], Item]
"""One input of a batch, which is a single argument, a list of arguments, a row of a table, or an Item."""


def each_input(inputs: Iterable[Input], command: Sequence[str], mistakes: Mistakes) -> Iterator[Input]:
    """Yield the inputs. Those of an open file are its lines without their ends, except for the blank ones."""
    if hasattr(inputs, "__anext__") or hasattr(inputs, "__aiter__") and not hasattr(inputs, "__iter__"):
        raise TypeError("inputs: a batch needs all of them before it starts, so pass [x async for x in inputs]")
    if isinstance(inputs, (str, bytes, os.PathLike, numbers.Number)):
        raise TypeError(
            f"inputs: expected a list or another iterable of inputs, not {type(inputs).__name__}: "
            "for a file, pass open(path) or ecs.read_table(path)"
        )
    if _is_frame(inputs):
        mistakes.refuse("the inputs would be the columns of the data frame: for its rows, pass them as dictionaries")
    is_file, count, unstripped = hasattr(inputs, "readline"), 0, 0
    sample: list[str] = []
    for count, value in enumerate(_as_written(inputs) if isinstance(inputs, csv.DictReader) else inputs, 1):
        if isinstance(value, str):
            if is_file and not (value := value.removeprefix("\ufeff").rstrip("\r\n")).strip():
                continue
            if is_file and len(sample) < _SAMPLED_LINES:
                sample.append(value + "\n")
            unstripped += value.endswith("\n") and value.count("\n") == 1
        elif isinstance(value, Row) and value.doubt:
            mistakes.refuse(f"line {value.line} {value.doubt}: remove it from the file or from the rows")
        yield value
    if sample:
        _check_lines(sample, str(getattr(inputs, "name", "")), command, mistakes)
    if unstripped >= max(1, count - 1):  # the last line of a file may have no end
        mistakes.refuse("the inputs end in line breaks, which the program would get: to drop them, pass the open file")


def _check_lines(lines: list[str], file: str, command: Sequence[str], mistakes: Mistakes) -> None:
    """Refuse the first lines of a file if they are those of a table."""
    as_table = "with ecs.read_table(path), {column} stands for a cell of each row"
    resembles, sure = resembles_a_table(lines)
    has_extension = file.lower().endswith((".csv", ".tsv"))
    cells = re.split('[,;|\t"]', lines[0])
    names = [name for word in command for name in likely_columns(word)]
    if sure or resembles and has_extension or any(find_column(name, [cell]) for name in names for cell in cells):
        mistakes.refuse(f"the file looks like a table, but each whole line would be an input: {as_table}")
    elif resembles or has_extension:
        warnings.warn(f"each whole line of the file becomes an input; {as_table}")


def _as_written(rows: Iterable[Mapping[Any, object]]) -> Iterator[Input]:
    """Drop the None with which csv.DictReader fills a short row, because it would pass for an empty cell."""
    return ({column: cell for column, cell in row.items() if cell is not None} for row in rows)


def all_columns(inputs: Iterable[Input]) -> list[str] | None:
    """Return the columns of all rows, or None if finding them would use up the inputs."""
    if isinstance(inputs, (csv.DictReader, Frame)):
        return [str(column) for column in inputs.fieldnames or ()]
    if not isinstance(inputs, (list, tuple)):
        return None
    columns: dict[object, object] = dict.fromkeys(inputs.fieldnames if isinstance(inputs, Table) else ())
    for row in inputs:
        if isinstance(row, Mapping):
            columns.update(row)
    return [str(column) for column in columns if column is not None]


def check_fields(value: Any, command: Sequence[str], mistakes: Mistakes) -> None:
    """Refuse a command that names a field of a named tuple or of a row of pandas, which are only lists."""
    for field in value.keys() if hasattr(value, "keys") else getattr(value, "_fields", ()):
        if any(f"{{{field}}}" in word.replace("${", "") for word in command):
            mistakes.refuse(
                f"{{{field}}} would stay as it is, because only dictionaries have columns: "
                "pass the data frame itself, or row._asdict() for each named tuple"
            )


def row_of(value: Mapping[Any, object]) -> Mapping[str, object]:
    """Return a row whose columns are named by text."""
    if None in value:  # csv.DictReader puts them there
        raise ValueError("the row has more cells than the header: quote the cells that have the separator in them")
    if isinstance(value, Row) and all(isinstance(column, str) for column in value):
        return value
    return {str(column): cell for column, cell in value.items()}


def cell_text(value: object) -> str:
    """Return a cell as text. One that is missing, also as pandas marks it, is empty. Lists and the like become JSON."""
    if (plain := _plain(value)) is None:
        return ""
    if isinstance(plain, (bool, list, dict)):
        return json.dumps(plain, ensure_ascii=False, separators=(",", ":"), default=str)
    return os.fsdecode(value) if isinstance(value, os.PathLike) else str(value)


def _plain(value: Any) -> object:
    """Replace the types of numpy and pandas, because their text rounds numbers and leaves out parts of long arrays."""
    if isinstance(value, str):
        return value
    if _is_frame(value):
        value = value.to_dict("records")
    elif hasattr(value, "tolist"):
        value = value.tolist()
    if isinstance(value, (bytes, bytearray)):
        raise TypeError("a cell has bytes: decode them, or send them with ecs.Item(files=...)")
    if isinstance(value, (list, tuple)):
        return [_plain(each) for each in value]
    if isinstance(value, Mapping):
        return {_plain(name): _plain(each) for name, each in value.items()}
    is_nan = isinstance(value, numbers.Number) and value != value
    return None if is_nan or type(value).__name__ in ("NAType", "NaTType") else value


def _is_frame(value: object) -> bool:
    return hasattr(value, "columns") and hasattr(value, "to_dict")
