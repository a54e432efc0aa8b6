"""Refuses the inputs and braces of a batch that are probably a mistake, but may be meant."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence

from ._pattern import Pattern, listed, stray

_OF_PARALLEL = re.compile(r"(?<!\$)\{(\.|/|//|/\.|#)\}")  # the parts of a path, and the number of a job
_HAS_PLACEHOLDERS = re.compile(r"\b(find|fd|xargs|parallel)\s")  # these fill in such braces themselves


class Mistakes:
    """The option `as_is` of one call."""

    def __init__(self, accepted: bool) -> None:
        self._accepted = accepted

    def refuse(self, sentence: str) -> None:
        """Raise ValueError with a sentence that names the mistake and its remedy, unless the caller insists."""
        if not self._accepted:
            raise ValueError(f"{sentence} (if you did mean that, pass as_is=True)")

    def check_strays(self, word: str, columns: Collection[str]) -> None:
        """Refuse braces that no cell replaces, although they look as if one did."""
        if (found := stray(word, columns)).startswith("{{"):
            self.refuse(f"{found} would stay as it is: if the program is to get single braces, write single ones")
        elif found:
            self.refuse(
                f"{found} would stay as it is, because only the plain name of a column is replaced: "
                f"the columns are {listed(columns)}"
            )

    def check_command(self, words: Sequence[Pattern], is_table: bool) -> None:
        """Refuse braces that look like a place for a value, but are only text."""
        command = " ".join(word for each in words for word in each.texts)
        if _HAS_PLACEHOLDERS.search(command):
            return
        if found := _OF_PARALLEL.search(command):
            self.refuse(
                f"{found[0]} would stay as it is, unlike in GNU parallel: pass dictionaries that have the parts of "
                "each input, or read the item's number from ECS_ITEM_INDEX"
            )
        if is_table and any(word.texts == ["{}"] for word in words):
            self.refuse("{} would stay as it is, because the inputs are dictionaries: write {column} for a cell")

    def check_unfilled(self, text: str, placeholder: str) -> None:
        """Refuse the placeholder in a variable or stdin, unless it is an empty object inside of JSON."""
        if placeholder in text and (text.strip() == placeholder or not _is_json(text)):
            self.refuse(
                f"{placeholder} would stay as it is in a variable or stdin: pass dictionaries and write {{column}}, "
                "or use ecs.Item(env=..., stdin=...)"
            )


def _is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError:
        return False
    return True
