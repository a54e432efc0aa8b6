"""Reads the rows of a DataFrame of pandas, without importing pandas."""

from __future__ import annotations

import warnings
from collections.abc import Iterator
from typing import Any

from ._mistakes import Mistakes
from ._pattern import for_secret
from ._table import numbered

_EXACT_BELOW = 2 ** 53  # a larger float may have lost digits, which its text should show


class Frame:
    """The rows of a DataFrame as dictionaries. The named levels of its index are columns too."""

    def __init__(self, frame: Any) -> None:
        names = [_name(label) for label in frame.columns]
        levels = {at: _name(label) for at, label in enumerate(frame.index.names) if _name(label) not in ("", *names)}
        self.fieldnames = numbered(
            [*levels.values(), *names], "the data frame", lambda note: warnings.warn(f"the data frame {note}")
        )
        # Going by rows would give all numbers of a row one type.
        self._columns = [frame.index.get_level_values(at).to_series() for at in levels]
        self._columns += [frame.iloc[:, at] for at in range(len(names))]
        self._count = len(frame)

    def __iter__(self) -> Iterator[dict[str, object]]:
        for _, *cells in zip(range(self._count), *map(_cells, self._columns)):
            yield dict(zip(self.fieldnames, cells))


def as_rows(inputs: Any, task: dict[str, Any], mistakes: Mistakes) -> Any:
    """Return a Frame for a DataFrame, and other inputs as they are."""
    if not hasattr(inputs, "iloc"):
        return inputs
    if inputs.ndim == 2:
        return Frame(inputs)
    words = " ".join(word for option in ("command", "env", "secret_env") for word in task.get(option, ()))
    # The braces may be an f-string that reads the argument, so they cannot make a table of the Series.
    if isinstance(inputs.name, str) and (names := for_secret(words, [inputs.name]).names):
        mistakes.refuse(f"{{{names[0]}}} would stay as it is, because a Series has no columns: pass series.to_frame()")
    return inputs


def _name(label: object) -> str:
    if isinstance(label, tuple):
        return ".".join(filter(None, map(_name, label)))
    return "" if label is None else str(label)


def _cells(column: Any) -> Iterator[object]:
    # One missing value is enough for pandas to make floats of a column of whole numbers. They stay floats when
    # fillna("") or astype("category") gives the column another type.
    only_floats = column.dtype.kind == "f"
    floats = (n for n in column.dropna() if only_floats or isinstance(n, float))
    is_whole = all(abs(n) < _EXACT_BELOW and n % 1 == 0 for n in floats)
    values = column.astype(str) if column.dtype.kind == "M" else column  # which gives dates no time of day
    for value, is_missing in zip(values.array, column.isna()):
        yield None if is_missing else int(value) if is_whole and (only_floats or isinstance(value, float)) else value
