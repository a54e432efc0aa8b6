"""The file in which a folder lists its results, in the format of cmd/ecsctl/batch/folder/record.go."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import posixpath
import re
from collections.abc import Iterable, Iterator

NAME = ".ecs-results"
_PARTIAL_MARK = "."  # the place of an entry which says that the folder had results before it had a record
_FIRST_NUMBERS, _GAP = 100_000, 1000


@dataclasses.dataclass
class Entry:
    """What was copied to one place. Its paths are relative to the folder, and have slashes."""

    place: str
    batch: str = ""
    key: str = ""  # the batch's idempotency key
    task: str = ""
    files: list[str] = dataclasses.field(default_factory=list)  # and directories
    stale: list[str] = dataclasses.field(default_factory=list)  # what earlier copies have left there

    def line(self) -> str:
        """Return the entry for the file. The line break comes first, so that it also ends a line that was cut."""
        return "\n" + json.dumps({name: value for name, value in vars(self).items() if value})


class Record:
    """What is known about the results in a directory. The entries that this call adds are only in the file."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self.entries: dict[str, Entry] = {}  # by place
        self.batches: set[str] = set()  # all that the file named when it was read
        self.keys: set[str] = set()  # the same for idempotency keys
        for entry in self.scan():
            self.entries[entry.place] = entry
            self.batches.add(entry.batch)
            self.keys.add(entry.key)
        # Whether files without an entry may be results too, as release 1.5.0 has left them.
        self.is_partial = _PARTIAL_MARK in self.entries or not self.has(NAME)
        numbered = list(self._numbered())
        self.unlisted = set(numbered) - set(self.entries)
        # These are clearly results if they begin with 000000, and lack only some failed items.
        self.owns_unlisted = self.is_partial and "000000" in numbered and 2 * len(numbered) > int(numbered[-1]) + 1

    def local(self, name: str) -> str:
        """Return the path for a name of the record."""
        return os.path.join(self._directory, *name.split("/"))

    def name(self, local: str) -> str:
        """Return a path as the record spells it."""
        return os.path.relpath(local, self._directory).replace(os.sep, "/")

    def has(self, name: str) -> bool:
        """Report whether anything has this name."""
        return os.path.lexists(self.local(name))

    def is_directory(self, name: str) -> bool:
        """Report whether a name is a directory, and no link to one."""
        return os.path.isdir(self.local(name)) and not os.path.islink(self.local(name))

    def first_file(self, names: Iterable[str]) -> str:
        """Return the path of the first name that exists and is no directory, or ""."""
        return next((self.local(name) for name in names if self.has(name) and not self.is_directory(name)), "")

    def scan(self) -> Iterator[Entry]:
        """Yield the entries in the file, except for a line that a crash has cut."""
        if not self.has(NAME):
            return
        with open(self.local(NAME), "rb") as file:
            for line in file:
                with contextlib.suppress(ValueError, TypeError):
                    yield Entry(**json.loads(line))

    def below(self, place: str) -> Iterator[str]:
        """Yield all that is inside a place."""
        for directory, directories, files in os.walk(self.local(place)):
            yield from (self.name(os.path.join(directory, name)) for name in directories + files)

    def add(self, entry: Entry) -> None:
        """Append an entry to the file."""
        with open(self.local(NAME), "ab", buffering=0) as file:
            file.write(entry.line().encode())

    def mark(self, continues: bool, has_unlisted: bool) -> bool:
        """Keep the record partial while a run continues among results without an entry. Report whether it changed."""
        before = len(self.entries)
        if not continues:
            self.entries.pop(_PARTIAL_MARK, None)
        elif self.is_partial and has_unlisted:
            self.entries[_PARTIAL_MARK] = Entry(_PARTIAL_MARK)
        return len(self.entries) != before

    def prune(self) -> bool:
        """Drop the names that no longer exist, which the user may give to other files. Report whether there was one."""
        before = self.entries
        self.entries = {
            place: dataclasses.replace(e, files=list(filter(self.has, e.files)), stale=list(filter(self.has, e.stale)))
            for place, e in before.items() if self.has(place)
        }
        return self.entries != before

    def rewrite(self) -> None:
        """Replace the file with the entries."""
        temporary = self.local(f"{NAME}.{os.urandom(8).hex()}")
        with open(temporary, "xb") as file:
            file.writelines(entry.line().encode() for entry in self.entries.values())
        os.replace(temporary, self.local(NAME))

    def remove(self, names: Iterable[str]) -> None:
        """Delete files, and the directories that become empty."""
        for name in sorted(names, reverse=True):
            if not self._is_inside(name) or not self.has(name):
                continue
            if not self.is_directory(name):
                os.unlink(self.local(name))
                name = posixpath.dirname(name)
            with contextlib.suppress(OSError):
                while name:
                    os.rmdir(self.local(name))
                    name = posixpath.dirname(name)

    def _is_inside(self, name: str) -> bool:
        """A task may have written the record, as a part of its results."""
        parent = os.path.realpath(os.path.dirname(self.local(name)))
        is_clean = not {"", ".", ".."} & set(name.split("/"))
        return is_clean and os.path.join(parent, "").startswith(os.path.join(self._directory, ""))

    def _numbered(self) -> Iterator[str]:
        """A number far beyond the others, such as the month 202701, is a directory of the user."""
        limit = _FIRST_NUMBERS
        for name in sorted(os.listdir(self._directory)) if os.path.isdir(self._directory) else ():
            if re.fullmatch("[0-9]{6}", name) and int(name) < limit and self.is_directory(name):
                limit = max(limit, int(name) + _GAP)
                yield name
