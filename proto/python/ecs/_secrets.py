"""Divides the secret variables of a batch into those that all items share, and those with cells of a row.

Messages name only variables and columns, because all other text in a value may be secret.
"""

from __future__ import annotations

import difflib
import warnings
from collections.abc import Mapping, Sequence

from ._guess import like_a_name, resembles
from ._mistakes import Mistakes
from ._pattern import find_column, for_secret, likely_columns, stray


class Secrets:
    """The option `secret_env` of a batch, given as NAME=value. `columns` is None unless the inputs are rows."""

    def __init__(self, variables: Sequence[str], columns: Sequence[str] | None) -> None:
        self._values = {name: value for name, value in (variable.split("=", 1) for variable in variables)}
        self._all_columns = columns
        patterns = {name: for_secret(value, columns or ()) for name, value in self._values.items()}
        self.own = {name: pattern for name, pattern in patterns.items() if pattern.names}
        self.shared = [f"{name}={value}" for name, value in self._values.items() if name not in self.own]
        self.columns = list(dict.fromkeys(column for pattern in self.own.values() for column in pattern.names))
        self._has_warned = False

    def check_header(self, first: object, words: Sequence[str], mistakes: Mistakes) -> None:
        """Refuse a table that was read wrongly, before another error or an item's arguments could show its secrets.

        `first` is the first input, and `words` are all other texts in which columns may stand.
        """
        columns = self._all_columns
        if columns is not None and not self.own and any(map(likely_columns, self._values.values())):
            if not any(for_secret(word, columns).names for word in words):
                raise ValueError(
                    "the rows have none of the columns that you use: check their spelling, and that the table has a "
                    "header (the columns are not listed, because a row with a secret may have become the header)"
                )
        for name, value in self._values.items():
            no_column = f"secret_env: the braces in {name} name no column, so all items would get them as they are"
            if value == "{}" and isinstance(first, str):
                mistakes.refuse(
                    f"secret_env: {{}} would stay as it is in {name}, and each input becomes an argument, which is "
                    "not secret: pass dictionaries and write {column}"
                )
            if name in self.own or likely_columns(value) != [value[1:-1]]:
                # A mere word in braces does not count, because passwords have those.
                if columns and (found := stray(value, columns).strip("{}")):
                    if not like_a_name(found) or resembles(found, columns, 50):
                        mistakes.refuse(no_column)
                continue
            if isinstance(first, str) and value[1:-1].lower() in first.lower():
                raise ValueError(
                    f"secret_env: {name} seems to name a column, but whole lines would become arguments, "
                    "which are not secret: pass ecs.read_table(path)"
                )
            if similar := difflib.get_close_matches(value[1:-1], columns or (), 1, 0.8):
                raise ValueError(f"secret_env: {name} names no column: did you mean {{{similar[0]}}}?")
            mistakes.refuse(no_column)

    def check_shown(self, shown: Sequence[str]) -> None:
        """Refuse a secret that is one of the columns that results show, and warn if only a part of it is."""
        columns = self._all_columns or ()
        visible = {find_column(column, columns) for column in shown}
        for name, pattern in self.own.items():
            for column in pattern.names:
                if find_column(column, columns) not in visible:
                    continue
                where = f"{{{column}}} of {name} also stands in the command, env, files or download"
                if pattern.is_value:
                    raise ValueError(
                        f"secret_env: {where}, where it would be stored and shown as it is: "
                        "remove it there and let the program read the variable, or use env if it is no secret"
                    )
                warnings.warn(f"secret_env: {where}, so it is not kept secret")

    def fill(self, cells: Mapping[str, str]) -> dict[str, str]:
        """Return the variables of an item, given its cells for `columns`."""
        if not self._has_warned and (empty := [column for column, cell in cells.items() if not cell]):
            self._has_warned = True
            warnings.warn(f"secret_env: {{{empty[0]}}} is empty in some rows, which become items like all others")
        return {name: pattern.fill(cells) for name, pattern in self.own.items()}
