"""Fills an input or the cells of a row into a word, by the rules of ecsctl (cmd/ecsctl/batch/pattern)."""

from __future__ import annotations

import dataclasses
import re
import unicodedata
from collections.abc import Collection, Mapping

from ._guess import has_format, is_stray, like_a_name, seems_a_column

_BRACES = re.compile(r"(\$\{[^{}]*\}|\{\{[^{}]*\}\}|\{[^{}]*\})")


@dataclasses.dataclass(frozen=True)
class Pattern:
    """A word with places for values. `names` has the column of each, or "" for the input. `texts` stand around them."""

    texts: list[str]
    names: list[str]

    @property
    def is_value(self) -> bool:
        """Whether the word is one place and nothing else."""
        return self.texts == ["", ""]

    def __str__(self) -> str:
        return self.fill({name: "{" + name + "}" for name in self.names})

    def fill(self, values: Mapping[str, str]) -> str:
        """Return the word for an item. What is filled in is not searched again."""
        return self.texts[0] + "".join([values[name] + text for name, text in zip(self.names, self.texts[1:])])


def for_input(word: str, placeholder: str) -> Pattern:
    """Return the pattern of a word in which a placeholder stands for the input. An empty one stands nowhere."""
    texts = word.split(placeholder) if placeholder else [word]
    return Pattern(texts, [""] * (len(texts) - 1))


def for_cells(word: str, columns: Collection[str], searched: str) -> Pattern:
    """Return the pattern of a word in which {name} stands for a cell, and {{name}} for the text {name}.

    Other braces are text, because scripts are full of them. If they seem to mean a column, that is a ValueError,
    in which `searched` says where the columns are from.
    """
    parts = _BRACES.split(word)
    texts, names = parts[:1], []
    for found, after in zip(parts[1::2], parts[2::2]):
        name = found.strip("{}")
        known = find_column(name, columns) is not None
        meant = known or seems_a_column(name, texts[-1], columns) or found == word and name.isdecimal()
        if found.startswith("{{") and (meant or like_a_name(name)):
            texts[-1] += found[1:-1] + after
        elif found.startswith("$") or not meant:
            texts[-1] += found + after
        elif known:
            names.append(name)
            texts.append(after)
        else:
            formats = ", and a cell can't be formatted" if has_format(name, columns) else ""
            raise ValueError(
                f"there is no column {found}{searched}{formats}: the columns are {listed(columns)}; "
                f"if the braces are meant for the program, write {{{found}}}"
            )
    return Pattern(texts, names)


def for_secret(word: str, columns: Collection[str]) -> Pattern:
    """Like for_cells, but all other braces stay as they are, also double ones, because a secret may have any."""
    parts = _BRACES.split(word)
    texts, names = parts[:1], []
    for found, after in zip(parts[1::2], parts[2::2]):
        if find_column(found[1:-1], columns) is None:
            texts[-1] += found + after
        else:
            names.append(found[1:-1])
            texts.append(after)
    return Pattern(texts, names)


def stray(word: str, columns: Collection[str]) -> str:
    """Return the first braces in a word that are text, but may have been meant otherwise, or else ""."""
    is_script = bool(re.search("[\"'(;]", _BRACES.sub("", word)))
    for found in _BRACES.finditer(word):
        if is_stray(found, is_script, columns) and find_column(found[0].strip("{}"), columns) is None:
            return found[0]
    return ""


def likely_columns(word: str) -> list[str]:
    """Return what stands in single braces in a word, and could be meant as the name of a column."""
    return [found[1:-1] for found in _BRACES.findall(word) if like_a_name(found[1:-1])]


def find_column(name: str, columns: Collection[str]) -> str | None:
    """Return the column for a name. Letter case and white space count only if a column has exactly that name."""
    if not name.strip():
        return None
    found = [name] if name in columns else [column for column in columns if _fold(column) == _fold(name)]
    if len(found) > 1:
        raise ValueError(f"{{{name}}} may mean each of the columns {listed(found)}: spell it as one of them")
    return found[0] if found else None


def listed(columns: Collection[str]) -> str:
    """List columns for a message."""
    return ", ".join(repr(column[:60]) for column in list(columns)[:40]) + (" and more" if len(columns) > 40 else "")


def _fold(name: str) -> str:
    # csv.DictReader leaves a byte-order mark in the first name.
    return unicodedata.normalize("NFC", " ".join(name.lstrip("\ufeff").split())).lower()
