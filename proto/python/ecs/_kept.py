"""The whole rows that the option `keep_columns` sends."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._items import cell_text, row_of
from ._pattern import for_secret, stray


class KeptColumns:
    """Puts the cells of rows in one order. It leaves out the columns that `secret_env` uses, in whatever spelling."""

    def __init__(self, columns: Iterable[str], secret_env: Sequence[str]) -> None:
        self.names: list[str] = []  # it grows if a later row has more columns
        self._seen: set[str] = set()
        self._secret_env = secret_env
        self._add(columns)

    def check_secrets(self, first: Mapping[Any, object]) -> None:
        """Refuse braces that may be a misspelled column, whose secrets would be kept. `first` is the first row."""
        self._add(row_of(first))
        for name, _, value in (variable.partition("=") for variable in self._secret_env):
            if stray(value, self._seen):
                raise ValueError(
                    f"secret_env: the braces in {name} name no column, so keep_columns would store the column that you "
                    "meant: check the spelling, or use the option secrets if the braces are a part of the secret"
                )

    def row(self, value: Mapping[Any, object]) -> list[str]:
        """Return a cell for each of `names`."""
        self._add(cells := row_of(value))
        return [cell_text(cells.get(name)) for name in self.names]

    def _add(self, columns: Iterable[str]) -> None:
        for column in columns:
            if column not in self._seen and not any(for_secret(each, [column]).names for each in self._secret_env):
                self.names.append(column)
            self._seen.add(column)
