"""Saves the files of a batch's items, named by the rules of ecsctl (cmd/ecsctl/batch/folder)."""

from __future__ import annotations

import os
import posixpath
import re
import tempfile
import urllib.parse
import warnings
from collections.abc import Callable, Iterable, Mapping

from ._errors import FilesIncomplete, OutputLost
from ._extract import check_names
from ._options import LocalPath
from ._pattern import Pattern, find_column, listed
from ._places import OTHER_NAMES, Inputs, Places
from ._record import NAME, Entry, Record
from ._result import Result
from ._runs import Contents, Run

_PLACE = re.compile(r"\{([^{}]*)\}")
_URL = re.compile(r"[a-zA-Z][a-zA-Z0-9+.-]+://")


class Folders:
    """The argument `download` of one call. It keeps the files of each item apart from those of the others."""

    def __init__(self, download: Mapping[str, LocalPath] | None, replace: bool = False, keep: bool = False) -> None:
        if replace and keep or (replace or keep) and not download:
            raise ValueError("replace_results and keep_results need download, and exclude each other")
        if download is not None and not isinstance(download, Mapping):
            raise TypeError('download: expected a dictionary such as {"/out": "results/{}"}')
        for path in download or ():
            if found := _PLACE.search(path):
                raise ValueError(
                    f"download: the path in the container is the same for all items, so {found[0]} can't stand in "
                    f"{path!r}: download its directory, or give the file one name in all items"
                )
        self._folders = {path: _Folder(os.fspath(local)) for path, local in (download or {}).items()}
        self.paths = list(self._folders)
        self.columns = [name for folder in self._folders.values() for name in folder.below.names if name]
        self._places = Places()
        self._problems: list[str] = []
        self._replace, self._keep = replace, keep
        self._contents: dict[str, Contents] = {}  # for each path; set by `admit`
        self._run, self._batch, self._key = Run(), "", ""
        self._mixed = ""  # the first file that an earlier run of an item has left among its new ones

    def places(self, index: int, name: str, cells: Mapping[str, str]) -> dict[str, str]:
        """Return where each path of an item goes, and reserve these places. It may be called again for an item."""
        places = {path: folder.place(index, name, cells) for path, folder in self._folders.items()}
        if any(folder.below.names for folder in self._folders.values()):  # numbers can't collide
            for place in places.values():
                self._places.reserve(index, place)
        return places

    def admit(self, find_run: Callable[[], Run | None], sources: Iterable[tuple[str, bool]] = ()) -> None:
        """Raise FileExistsError if a folder has results of another run than the one that `find_run` returns, if any.

        For a new batch, `places` must have been called for all items. `sources` is as for Inputs. Nothing is changed.
        """
        records = {base: Record(base) for base in {folder.base for folder in self._folders.values()}}
        inputs = Inputs(sources)
        for path, folder in self._folders.items():
            self._contents[path] = Contents(records[folder.base], folder.below, self._places, inputs)
        if not self._keep and any(contents.is_used for contents in self._contents.values()) and (run := find_run()):
            self._run = run
            for contents in self._contents.values():
                contents.admit(run, self._replace, len(self.paths))

    def guess_run(self, key: str | None) -> Run | None:
        """Stand in for `find_run` without the cluster. Return None if an idempotency key may continue a batch here."""
        records = [contents.record for contents in self._contents.values()]
        if key and (any(key in record.keys for record in records) or not any(record.entries for record in records)):
            return None
        return Run()

    def begin(self, batch: str, key: str | None = None) -> None:
        """Name the batch whose files will be saved, and delete the results of other runs if the caller wants that."""
        continues = bool(self._run.batches)
        self._batch, self._key = batch, key or ""
        self._run.batches.add(batch)
        for contents in self._contents.values():
            contents.begin(contents.others(self._run) if self._replace else [], continues)

    def create(self) -> None:
        """Make the directories, or raise OSError if nothing can be written there."""
        for folder in self._folders.values():
            os.makedirs(folder.base, exist_ok=True)
            tempfile.TemporaryFile(dir=folder.base).close()

    def save(self, result: Result) -> None:
        """Save the files of an item. Those that are missing do not keep the other items from being saved."""
        places = self.places(result.index, result.name, result.cells)
        names = {path: self._contents[path].record.name(place) for path, place in places.items()}
        earlier = {path: self._contents[path].left(name) for path, name in names.items()}
        arrived: list[str] = []
        is_whole, problems = False, len(self._problems)
        try:
            self._download(result, places, arrived)
            is_whole = len(self._problems) == problems
        finally:
            for path, contents in self._contents.items():
                entry = contents.entry(names[path], result.record.get("task", ""), arrived, earlier[path])
                self._note(contents.record, entry, is_whole)

    def _note(self, record: Record, entry: Entry, is_whole: bool) -> None:
        if self._replace and is_whole:
            record.remove(entry.stale)
        entry.batch, entry.key, entry.stale = self._batch, self._key, list(filter(record.has, entry.stale))
        if entry.files or entry.stale:
            record.add(entry)
        if is_whole and not self._mixed:
            self._mixed = record.first_file(entry.stale)
            if self._mixed and not self._keep:  # the loop may be left before `check`
                warnings.warn(f"{self._mixed!r} is from another run, and lies among the new results")

    def _download(self, result: Result, places: Mapping[str, str], arrived: list[str]) -> None:
        saved: dict[str, str] = {}
        for path, place in places.items():
            try:
                if place in saved and os.path.isfile(place):
                    raise FileExistsError(
                        f"{path} was not saved, because it would replace {saved[place]} as {place!r}: "
                        "end the local paths with /"
                    )
                result._extract(path, place, arrived)
                saved[place] = path
            # A task can leave a file where a directory is needed, which must not cancel the other items.
            except (FilesIncomplete, OutputLost, FileExistsError, NotADirectoryError) as error:
                if result.ok:  # nobody expects the files of a failed item to be complete
                    if not self._problems:  # the loop may be left before `check`
                        warnings.warn(str(error))
                    self._problems.append(str(error))

    def check(self, batch: str) -> None:
        """Raise FilesIncomplete if files of items that have succeeded were not saved, or runs are mixed."""
        mixed = [self._mixed, *(contents.intruder(self._run) for contents in self._contents.values())]
        if any(mixed) and not self._keep:
            self._problems.append(
                f"{max(mixed)!r} is from another run, and lies among the new results: to delete such files, "
                f"loop over client.batch({batch!r}).results(retries=True, download=..., replace_results=True)"
            )
        for contents in () if self._keep else self._contents.values():
            if name := contents.late_stray(self._run, len(self.paths)):
                self._problems.append(contents.unknown(name))
        if self._problems:
            more = f"; and {len(self._problems) - 1} more downloads are incomplete" if self._problems[1:] else ""
            error = FilesIncomplete(self._problems[0] + more, self._problems)
            error.batch = batch
            raise error


class _Folder:
    """A directory `base` that no item leaves, and the pattern of an item's path `below` it."""

    def __init__(self, local: str) -> None:
        elements, base = local.replace(os.sep, "/").split("/"), ""
        # A directory may have braces in its own name.
        while elements and "{}" not in elements[0] and (
            not _PLACE.search(elements[0]) or os.path.lexists(base + elements[0])
        ):
            base += elements.pop(0) + "/"
        parts = _PLACE.split("/".join(elements))
        self.base, self.below = os.path.realpath(base if local else "."), Pattern(parts[::2], parts[1::2])

    def place(self, index: int, name: str, cells: Mapping[str, str]) -> str:
        """Return the path for an item. It ends with a separator if it has to be a directory."""
        if not self.below.names:
            below, is_directory = f"{index:06}", True
        else:
            below = self.below.fill({each: _as_path(_cell(each, cells) if each else name) for each in self.below.names})
            if is_directory := self.below.texts[-1].endswith("/"):
                below = below[:-1]
        place = self.base
        for element in below.split("/"):
            is_too_long = len(os.fsencode(element)) > 255 or len(below) > 1024
            if element in ("", ".") or "\0" in element or is_too_long or below.lower().partition("/")[0] == NAME:
                raise ValueError(f"download: {name[:80]!r} gives no possible name for a file: {OTHER_NAMES}")
            check_names([element])
            if os.path.islink(place := os.path.join(place, element)):  # an earlier task may have left it
                raise ValueError(f"download: {place!r} is a link: remove it, or name another directory")
        return place + os.sep if is_directory else place


def _cell(name: str, cells: Mapping[str, str]) -> str:
    if (column := find_column(name, cells)) is None:
        kept = f"the batch has kept only {listed(cells)}" if cells else "write {} for the input"
        raise ValueError(f"download: the item has no cell {{{name}}}: {kept}")
    return cells[column]


def _as_path(value: str) -> str:
    """Drop a leading / or ../, as tar does. A URL becomes one name, or a site's pages would lie inside each other."""
    if _URL.match(value):
        return urllib.parse.quote_plus(value)
    return posixpath.normpath("/" + os.path.splitdrive(value)[1].replace(os.sep, "/")).lstrip("/")
