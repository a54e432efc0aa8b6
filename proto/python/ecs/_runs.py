"""Keeps the results of two runs from being mixed in one folder, by the rules of cmd/ecsctl/batch/folder/runs.go."""

from __future__ import annotations

import dataclasses
import os
import re
from collections.abc import Collection, Iterable

from ._endpoint import Request
from ._errors import NotFound
from ._pattern import Pattern
from ._places import Inputs, Places
from ._record import Entry, Record
from ._transport import Transport, path


@dataclasses.dataclass
class Run:
    """A batch together with its retries, whose results belong into one folder. It is empty for a new batch."""

    batches: set[str] = dataclasses.field(default_factory=set)
    items: float = 0  # of the first batch


def run_of(transport: Transport, id: str) -> Run:
    """Return the run of a batch."""
    run = Run()
    while id:
        try:
            record = transport.call(Request("GET", path("batches", id)))
        except NotFound:  # a retry can outlive the first batch
            if not run.batches:
                raise
            return Run(run.batches | {id}, float("inf"))
        run = Run(run.batches | {id, *record.get("retries", ())}, record["counts"]["items"])
        id = record.get("retry_of", "")
    return run


def continued_run(transport: Transport, key: str | None) -> Run:
    """Return the run that an idempotency key continues, or else a new one."""
    query: dict[str, str] = {}
    while key:
        page = transport.call(Request("GET", "/v2/batches", query))
        for record in page["batches"] or ():
            if record.get("idempotency_key") == key:
                return run_of(transport, record["id"])
        if not page.get("next"):
            break
        query = {"cursor": page["next"]}
    return Run()


class Contents:
    """The results that one folder has. `below` is the pattern of its places."""

    def __init__(self, record: Record, below: Pattern, places: Places, inputs: Inputs) -> None:
        self.record, self._places, self._inputs = record, places, inputs
        self._is_numbered = not below.names
        self._text = "".join(below.texts)
        shape = ".*".join(map(re.escape, below.texts)).removesuffix("/")
        self._fits_pattern = re.compile(f"(?s){shape}").fullmatch
        self._fits = re.compile("(?s).*" if self._is_numbered else f"(?s)[0-9]{{6}}|{shape}").fullmatch
        self._taken, self._strays = self._find_unlisted()

    @property
    def is_used(self) -> bool:
        """Whether anything in the folder may be a result."""
        return bool(self.record.entries) or self._has_unlisted

    @property
    def _has_unlisted(self) -> bool:
        return bool(self.record.unlisted or self._taken or self._strays)

    def _is_unlisted(self, place: str) -> bool:
        return self._is_numbered and place in self.record.unlisted

    def _find_unlisted(self) -> tuple[list[str], list[str]]:
        """Return what looks like a named result, but has no entry: the places of the run, and the other names.

        Beside a whole record, the other names are the user's.
        """
        taken: list[str] = []
        strays: list[str] = []
        if self._is_numbered:
            return taken, strays
        record, base = self.record, os.path.normpath(self.record.local("."))
        # The working directory is full of other things, which a pattern such as {} does not tell from results.
        is_workdir = base == os.path.realpath(".")
        finds_strays = record.is_partial and (not is_workdir or bool(self._text.strip("/")))
        depth = self._text.removesuffix("/").count("/")
        for directory, directories, files in os.walk(base):
            entered = []
            for element in directories + files:
                local = os.path.join(directory, element)
                name = record.name(local)
                if name in record.entries:
                    continue
                if local in self._places:
                    if self._fits_pattern(name) and not self._inputs.cover(local):
                        taken.append(name)
                elif self._places.has_any_below(local):
                    entered.append(element)
                elif not finds_strays or element.startswith("."):
                    continue
                elif self._fits_pattern(name) and (record.is_directory(name) or not self._text.endswith("/")):
                    if not self._inputs.cover(local):
                        strays.append(name)
                elif not is_workdir or name.count("/") < depth:
                    entered.append(element)
            directories[:] = set(directories).intersection(entered)
        return sorted(taken), sorted(strays)

    def left(self, place: str) -> list[str]:
        """Return what earlier copies have left at a place."""
        if self._is_unlisted(place) and self.record.owns_unlisted:
            return [place, *self.record.below(place)]
        entry = self.record.entries.get(place, Entry(place))
        return entry.files + entry.stale

    def others(self, run: Run) -> list[str]:
        """Return the places that have results of other runs."""
        record = self.record
        places = [place for place, entry in record.entries.items() if entry.batch not in run.batches]
        places = [place for place in places if self._fits(place) and any(map(record.has, self.left(place)))]
        # Without an entry, the numbers that the run has may be its own. A copy finds out whether they have other files.
        return sorted(places + [place for place in record.unlisted if self._is_numbered and int(place) >= run.items])

    def admit(self, run: Run, replace: bool, folders: int) -> None:
        """Raise FileExistsError if the results of a run, which fills so many folders, would be mixed with others."""
        record, others = self.record, self.others(run)
        unlisted = list(filter(self._is_unlisted, others))
        unknown = [] if record.owns_unlisted else list(unlisted)
        if self._are_too_many(self._strays, run, folders):
            unknown += self._strays
        if not run.batches:  # a copy replaces a file, but empties no directory
            unknown += [place for place in self._taken if not replace or record.is_directory(place)]
        if unknown:
            raise FileExistsError(self.unknown(unknown[0]))
        if others and not replace:
            raise FileExistsError(
                f"download: the folder has results of another run, such as {record.local(others[0])!r}: "
                "name another folder, or pass replace_results=True to delete "
                + ("the numbered directories with all that is in them" if unlisted else "the earlier results")
                + ("" if self._is_numbered else "; to collect several runs in one folder, pass keep_results=True")
            )
        for name in (name for place in others for name in self.left(place)):
            if self._inputs.need(record.local(name)) and record.has(name):
                raise FileExistsError(
                    f"download: replace_results would delete {record.local(name)!r}, which is an input of this batch: "
                    "name another folder, or pass keep_results=True instead"
                )

    def _are_too_many(self, strays: list[str], run: Run, folders: int) -> bool:
        """Report whether the strays can't all belong to those items of the run whose names are not known."""
        return bool(strays) and len(strays) > (run.items - self._places.count_items()) * folders

    def late_stray(self, run: Run, folders: int) -> str:
        """Return a name without an entry that has turned out to belong to no item of the run, or ""."""
        strays = self._find_unlisted()[1] if self._strays else []
        return strays[0] if self._are_too_many(strays, run, folders) else ""

    def unknown(self, name: str) -> str:
        """Return the message for a name without an entry that is in the way."""
        return (
            f"download: the folder does not say whether {self.record.local(name)!r} is a result of another run or a "
            "file of yours: pass keep_results=True to save the results among such files, delete or move them, or name "
            "another folder"
        )

    def begin(self, doomed: list[str], continues: bool) -> None:
        """Delete the results at some places, and bring the record up to date."""
        record = self.record
        for place in doomed:
            record.remove(self.left(place))
            record.entries[place] = Entry(place)  # what remains there is the user's
            record.unlisted.discard(place)
        is_marked = record.mark(continues, self._has_unlisted)
        if record.prune() or is_marked or doomed:
            record.rewrite()

    def entry(self, place: str, task: str, arrived: Iterable[str], earlier: Collection[str]) -> Entry:
        """Describe a place after a copy. Files that an earlier call has copied from the same task are not stale."""
        before = self.record.entries.get(place, Entry(place))
        current = {name for name in map(self.record.name, arrived) if f"{name}/".startswith(f"{place}/")}
        current.update(before.files if before.task == task else ())
        return Entry(place, task=task, files=sorted(current), stale=[name for name in earlier if name not in current])

    def intruder(self, run: Run) -> str:
        """Return a file that another run has copied since the record was read, or ""."""
        known = run.batches | self.record.batches
        new = (entry for entry in self.record.scan() if entry.batch not in known and self._fits(entry.place))
        return self.record.first_file(name for entry in new for name in entry.files)
