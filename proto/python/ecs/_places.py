"""The local paths that belong to a batch: the places of its items' results, and its inputs."""

from __future__ import annotations

import functools
import os
import sys
import unicodedata
from collections.abc import Iterable

OTHER_NAMES = "name the results after something else, or leave out the braces to number them"


class Places:
    """The places that the items have reserved."""

    def __init__(self) -> None:
        self._owners: dict[str, int] = {}  # the item to which each place belongs
        self._inside: dict[str, set[int]] = {}  # up to two of the items that have places below each directory

    def __contains__(self, local: str) -> bool:
        return _key(local) in self._owners

    def has_any_below(self, directory: str) -> bool:
        """Report whether a directory is on the way to a place."""
        return _key(directory) in self._inside

    def count_items(self) -> int:
        """Return how many items have places."""
        return len(set(self._owners.values()))

    def reserve(self, index: int, place: str) -> None:
        """Raise ValueError unless the place is apart from those of all other items."""
        key = _key(place)
        if (other := self._owners.setdefault(key, index)) != index:
            raise ValueError(f"download: the items {other} and {index} have the same name, {place!r}: {OTHER_NAMES}")
        nested = set(self._inside.get(key, ()))
        while key != (key := os.path.dirname(key)):
            nested.add(self._owners.get(key, index))
            if len(self._inside.setdefault(key, set())) < 2:
                self._inside[key].add(index)
        if nested := nested - {index}:
            raise ValueError(
                f"download: the results of the items {min(nested)} and {index} would lie inside each other "
                f"at {place!r}: {OTHER_NAMES}"
            )


def _key(place: str) -> str:
    key = os.path.normpath(place)
    if sys.platform != "linux":  # the usual file systems there ignore these differences
        key = unicodedata.normalize("NFC", key).lower()
    return key


class Inputs:
    """The files and directories that a new batch reads, each with whether it is sent after the submission."""

    def __init__(self, sources: Iterable[tuple[str, bool]] = ()) -> None:
        self._sources = sources

    @functools.cached_property
    def _real(self) -> dict[str, bool]:
        real: dict[str, bool] = {}
        for name, is_later in self._sources:
            directory, base = os.path.split(name)
            for local in os.path.join(os.path.realpath(directory), base), os.path.realpath(name):
                real[local] = real.get(local, False) or is_later
        return real

    def need(self, local: str) -> bool:
        """Report whether a real path is an input, or lies in a directory that is sent after the submission."""
        found = local in self._real
        while not found and local != (local := os.path.dirname(local)):
            found = self._real.get(local, False)
        return found

    def cover(self, local: str) -> bool:
        """Report whether a real path is an input, or a directory that has no other files."""
        if local in self._real:
            return True
        if not os.path.isdir(local) or os.path.islink(local):
            return False
        names = os.listdir(local) if os.access(local, os.R_OK) else ()
        return all(self.cover(os.path.join(local, name)) for name in names)
