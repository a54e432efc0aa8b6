"""Keeps the results of two runs from being mixed in one folder, by the rules of cmd/ecsctl/batch/folder/runs.go."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Collection, Iterable

from ._endpoint import Request
from ._errors import NotFound
from ._pattern import Pattern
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
    """The results that one folder has. `below` is the pattern of its places, and `taken` are those that exist."""

    def __init__(self, record: Record, below: Pattern, taken: Iterable[str]) -> None:
        self.record = record
        self._is_numbered = not below.names
        shape = ".*".join(map(re.escape, below.texts)).removesuffix("/")
        self._fits = re.compile("(?s).*" if self._is_numbered else f"(?s)[0-9]{{6}}|{shape}").fullmatch
        self._taken = {name for name in map(record.name, taken) if name not in record.entries}

    @property
    def is_used(self) -> bool:
        """Whether anything in the folder may be a result."""
        return bool(self.record.entries or self.record.unlisted or self._taken)

    def others(self, run: Run) -> list[str]:
        """Return the places that have results of other runs."""
        record = self.record
        places = [place for place, entry in record.entries.items() if entry.batch not in run.batches]
        places = [place for place in places if self._fits(place) and any(map(record.has, record.left(place)))]
        # Without an entry, the numbers that the run has may be its own. A copy finds out whether they have other files.
        return sorted(places + [place for place in record.unlisted if self._is_numbered and int(place) >= run.items])

    def admit(self, run: Run, replace: bool) -> None:
        """Raise FileExistsError if the results of a run would be mixed with others."""
        taken = [] if run.batches else sorted(self._taken)
        others = self.others(run) + taken
        if others and not replace:
            raise FileExistsError(
                f"download: the folder has results of another run, such as {self.record.local(others[0])!r}: "
                "name another folder, or pass replace_results=True to delete the earlier results"
                + ("" if self._is_numbered else "; to collect several runs in one folder, pass keep_results=True")
            )
        # Named places without an entry may be results of release 1.5.0 or files of the user. So they are replaced only
        # if the new results will overwrite all that looks like a result.
        for name in self.record.below(".") if taken else ():
            is_unknown = name not in self.record.entries and not name.startswith(".") and self._fits(name)
            if is_unknown and self.record.is_directory(name) == (name in self._taken):
                raise FileExistsError(
                    f"download: the folder does not say whether {self.record.local(name)!r} is an earlier result or a "
                    "file of yours: delete the earlier results yourself, name another folder, or pass keep_results=True"
                )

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
