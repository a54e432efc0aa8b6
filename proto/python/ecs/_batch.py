"""A batch that the cluster has accepted, and its results."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import logging
import os
import pickle
import tempfile
import time
import warnings
from collections.abc import Generator, Iterator, Mapping
from typing import IO, TYPE_CHECKING, Any

from ._endpoint import NEVER, Request
from ._errors import Conflict, Error, WaitTimeout
from ._failures import FailureGroup, group
from ._folders import Folders
from ._options import LocalPath, RetryOptions, content, encode, members
from ._owning import owning
from ._pace import pace_members
from ._pack import Archive
from ._result import Result
from ._runs import run_of
from ._transport import HOLD, Transport, deadline_in, key_header, pace, path

if TYPE_CHECKING:
    from typing_extensions import Unpack  # type checkers bring it with them

MOST_BATCH_FILES = 32 << 20
"""How many bytes of compressed files fit into the request for a batch or a retry."""

STORE_WITHIN = 600.0
"""How many seconds the cluster may take to store the largest batch."""

IN_MEMORY = 16 << 20
"""How many bytes of a request, or of results that wait for their turn, are kept before a temporary file is used."""


@dataclasses.dataclass(frozen=True)
class BatchStatus:
    """The progress of a batch.

    `items` is the total number of items, and the other counts add up to that number. `record` is the HTTP API's
    response.
    """

    state: str
    items: int
    waiting: int
    running: int
    succeeded: int
    failed: int
    cancelled: int
    record: dict[str, Any] = dataclasses.field(repr=False, compare=False)

    @property
    def halted(self) -> bool:
        """Whether the batch has stopped early, because the condition in its option `halt` was met."""
        return bool(self.record.get("halted"))

    @property
    def image_digest(self) -> str | None:
        """The digest of the one image that all items run, or None until an item has looked up the tag."""
        return self.record.get("image_digest")

    @property
    def paused(self) -> bool:
        """Whether the batch starts no items until `Batch.resume` is called. Its `state` does not show this."""
        return bool(self.record.get("paused"))


class Batch:
    """A batch in the cluster. `Client.submit_batch` and `Client.batch` return objects of this class.

    The batch keeps running even if your Python program ends.

    If you find a batch by its name, the first request chooses the newest run, and the object stays with that run.
    `status` then describes the run's first batch, and the other methods include its retries. If the schedule of that
    name has failed to start a later run, `wait`, `results`, `failures` and `retry` raise Error, so that old data
    cannot pass for new.
    """

    _kind = "batch"

    def __init__(self, transport: Transport, id: str) -> None:
        self.id = id
        """The batch's id, with which `Client.batch` and ecsctl find the batch. A name stays here until the first
        request.
        """
        self._transport = transport
        self._path = path("batches", id)
        self._missing_files_key: str | None = None  # the idempotency key of a submission that still sends files
        self._outdates_files = False  # whether it is a retry whose files should replace ones that were saved
        self._items = 0  # as the last page of results has counted them
        self._halt_is_known = False
        self._pause_is_known = False
        self._last_warning = ""
        self._name = "" if id.startswith("0") else id  # every id begins with 0, and no name does
        self._outdated_because = ""
        self._ambiguous_because = ""
        self._own_unfinished = ""

    def __repr__(self) -> str:
        return f"<ecs.Batch {self.id}>"

    def _fetch(self, deadline: float = NEVER) -> dict[str, Any]:
        """Return the batch's record, and replace a name with the id."""
        record = self._transport.call(Request("GET", self._path, deadline=deadline))
        if self.id == self._name:
            self._outdated_because = record.get("outdated_because", "")
            self._ambiguous_because = record.get("ambiguous_because", "")
            self._own_unfinished = record.get("own_unfinished", "")
            self._path, self.id = path("batches", record["id"]), record["id"]
        return record

    def _run(self, current: bool = False, deadline: float = NEVER) -> list[str]:
        """Return the batch's id, and for a name also those of its retries. `current` refuses an outdated run."""
        retries = self._fetch(deadline).get("retries", []) if self._name else []
        if current and self._outdated_because:
            error = Error(
                f"the newest run of {self._name} is outdated: {self._outdated_because}; "
                f"to use it anyway, call client.batch({self.id!r})"
            )
            error.batch = self.id
            raise error
        return [self.id, *retries]

    def _to_change(self, current: bool = False) -> list[str]:
        """Return the result of `_run`, but refuse a name by which the caller may mean another batch."""
        ids = self._run(current)
        if self._ambiguous_because:
            raise Error(self._ambiguous_because)
        return ids

    def _hidden_note(self) -> str:
        """Say that the name does not stand for the caller's own unfinished batch."""
        return (
            f"the name {self._name} stands for the batch {self.id}, and not for your unfinished one; "
            f"to wait for yours, call client.batch({self._own_unfinished!r})"
        )

    def _upload(self, rest: str, query: dict[str, str], media_type: str, body: IO[bytes]) -> bool:
        """Send files that the batch waits for. Return False if it has ended, in which case its results say why."""
        try:
            self._transport.send(Request("PUT", self._path + rest, query, {"Content-Type": media_type}, body, 90.0))
        except Conflict as error:
            if error.code != "stale":
                raise
            return False
        return True

    def status(self) -> BatchStatus:
        """Return the batch's state, and the number of its items in each state."""
        return _status(self._fetch())

    def wait(self, timeout: float | None = None) -> BatchStatus:
        """Return the batch's status once every item has ended. After `timeout` seconds, raise WaitTimeout instead.

        If the batch was found by a name that hides an unfinished batch of your own, the call raises Error.
        """
        deadline = deadline_in(timeout)
        try:
            ids = self._run(True, deadline)
            if self._own_unfinished:
                raise Error(self._hidden_note())
            first, *retries = (
                self._transport.wait(
                    Request("GET", path("batches", id), deadline=deadline), f"batch {id}", look=self._tell_of_pause
                )
                for id in ids
            )
            if retries:  # the last retry has run all items that had not succeeded
                counts, last = first["counts"], retries[-1]["counts"]
                counts.update(failed=last["failed"], cancelled=last["cancelled"])
                counts["succeeded"] = counts["items"] - last["failed"] - last["cancelled"]
            return _status(first)
        except WaitTimeout as error:
            error.batch = self.id
            raise

    def results(
        self, *, ordered: bool = True, unsuccessful: bool = False, after: int = 0, retries: bool | None = None,
        download: Mapping[str, LocalPath] | None = None, replace_results: bool = False, keep_results: bool = False,
    ) -> Generator[Result, None, None]:
        """Yield one result for each item, in the order of the inputs.

        With `ordered=False`, the results come in the order in which the items end. `unsuccessful=True` leaves out the
        items that have succeeded. To continue an unordered iteration, set `after` to the `position` of the last result
        that you have received. Leaving the loop early does not affect the batch.

        `retries=True` waits for the batch's retries, and yields the newest successful result of each item. If an item
        has never succeeded, you get its newest result. This is the default for a batch that was found by its name.
        `download`, `replace_results` and `keep_results` are as in `Client.map`.
        """
        if ordered and after:
            raise ValueError("after counts the results in the order of their ends, so it needs ordered=False")
        folders = Folders(download, replace_results, keep_results)
        merges = bool(self._name) if retries is None else retries
        self._run(current=True)
        if self._own_unfinished:
            warnings.warn(self._hidden_note(), stacklevel=2)
        folders.admit(lambda: run_of(self._transport, self.id))
        if self._outdates_files and not download and not unsuccessful and self.id not in self._transport.downloaded:
            warnings.warn(
                f"the files of the retry {self.id} are not saved, so the local ones are still those of the earlier "
                "run; to replace them, use results(download=...)", stacklevel=2,
            )

        def results() -> Generator[Result, None, None]:
            folders.begin(self.id)
            each = self._results(ordered, folders, after, unsuccessful=unsuccessful, retries=merges)
            with contextlib.closing(each):
                for count, result in enumerate(each, after + 1):
                    if count == self._items:  # zip never asks for more after the last result
                        folders.check(self.id)
                    yield result
            folders.check(self.id)

        return results()

    def failures(self, *, retries: bool | None = None) -> list[FailureGroup]:
        """Wait until the batch has finished, and return the unsuccessful items in groups with the same cause.

        The largest group comes first, but groups of cancelled items always come last.
        """
        return group(self.results(ordered=False, unsuccessful=True, retries=retries))

    def update(self, *, parallel: int | None = None, rate: float | str | None = None) -> BatchStatus:
        """Change how fast the items start. `rate="none"` removes the limit, and an option that you omit stays as it is.

        Running items continue. Raises Conflict if the batch has finished, halted or been cancelled.
        """
        if parallel is None and rate is None:
            raise ValueError("there is nothing to change: give parallel or rate")
        if rate == "none":
            return self._change({**pace_members(parallel, None, None), "rate": 0})
        return self._change(pace_members(parallel, rate, None))

    def pause(self) -> BatchStatus:
        """Start no more items, and no automatic retries, until `resume` is called. Running items continue."""
        return self._change({"paused": True})

    def resume(self) -> BatchStatus:
        """Continue a paused batch."""
        return self._change({"paused": False})

    def _change(self, body: dict[str, Any]) -> BatchStatus:
        ids = self._to_change()
        if len(ids) > 1:  # if all have finished, the cluster's refusal for the last one says so
            ids = [id for id in ids if Batch(self._transport, id).status().state != "finished"] or ids[-1:]
        headers = {"Content-Type": "application/json"}
        for id in ids:
            request = Request("POST", path("batches", id, "/update"), {}, headers, io.BytesIO(encode(body)))
            record = self._transport.call(request)
            pass_on_warning(record)
        return _status(record)

    def cancel(self) -> None:
        """Cancel all unfinished items.

        Running programs get their grace period, so the batch may finish some time after this call has returned.
        """
        for id in self._to_change():
            self._transport.call(Request("POST", path("batches", id, "/cancel")))

    def delete(self) -> None:
        """Delete a finished batch with all its results and files."""
        for id in reversed(self._to_change()):
            self._transport.send(Request("DELETE", path("batches", id), timeout=STORE_WITHIN))

    def retry(
        self, *, failed_only: bool = False, if_needed: bool = False, idempotency_key: str | None = None,
        **changes: Unpack[RetryOptions],
    ) -> Batch:
        """Submit a new batch with the items that have failed, were cancelled, or whose result the cluster has deleted.

        `failed_only` leaves out the successful items whose result was deleted. Options that you omit keep their values
        from this batch.

        Raises Conflict with the code "nothing_to_retry" if this batch or a retry of it has not finished, or if no item
        is left. With `if_needed=True`, or if the batch was found by its name, it is no error that all items have
        succeeded. The call then submits nothing, and returns the finished batch or its last retry.

        Each item keeps its `index` in the new results. A retry does not replace files that `map` has saved. To save
        each item's final files, loop over `results(retries=True, download=...)` of the first batch.
        """
        headers, body = key_header(idempotency_key), _retry_body(failed_only, changes)
        if body:
            headers["Content-Type"] = "application/json"
        last = Batch(self._transport, self._to_change(current=True)[-1])
        if idempotency_key and last.id != self.id:
            if (record := last._fetch()).get("idempotency_key") == idempotency_key:  # an earlier call has made it
                last = Batch(self._transport, record["retry_of"])
        try:
            record = self._transport.submit(Request("POST", last._path + "/retry", {}, headers, body, STORE_WITHIN))
        except Conflict as error:
            if error.code == "nothing_to_retry" and (if_needed or self._name):
                last = Batch(self._transport, error.batch or last.id)  # another retry may have continued the batch
                if (status := last.status()).state == "finished" and status.succeeded == status.items:
                    return last
            raise
        batch = Batch(self._transport, record["id"])
        batch._outdates_files = self._outdates_files or self.id in self._transport.downloaded
        with owning(batch, keep=idempotency_key is not None):
            pass_on_warning(record)
        return batch

    def _results(self, ordered: bool, folders: Folders, after: int = 0, **flags: bool) -> Generator[Result, None, None]:
        if folders.paths:
            self._transport.downloaded.add(self.id)
        results = self._as_they_end(folders, after, {name: "true" for name, on in flags.items() if on})
        return self._in_order(results) if ordered else (result for result, _ in results)

    def _as_they_end(self, folders: Folders, after: int, flags: dict[str, str]) -> Iterator[tuple[Result, bool]]:
        """Yield each result, and whether other items were unfinished when it was read."""
        while True:
            began = time.monotonic()
            query = {"after": str(after), **flags}
            page = self._transport.call(Request("GET", self._path + "/results", query), hold=HOLD)
            self._tell_of_pause(page)
            self._items = page["counts"]["items"]
            for record in page["results"] or ():
                result = Result(self._transport, record, record.get("task"), self.id)._prefetch()
                folders.save(result)
                self._warn_once(result)
                yield result, bool(page["counts"].get("waiting") or page["counts"].get("running"))
            if page["next"] >= page["counts"]["items"]:
                return
            if page["next"] == after:
                pace(began)
            after = page["next"]

    def _tell_of_pause(self, response: dict[str, Any]) -> None:
        if response.get("paused") and not self._pause_is_known:
            logging.getLogger("ecs").warning("batch %s is paused, so this call waits until it is resumed", self.id)
        self._pause_is_known = bool(response.get("paused"))

    def _warn_once(self, result: Result) -> None:
        if (warning := result.record.get("warning")) and warning != self._last_warning:
            self._last_warning = warning
            warnings.warn(f"batch {self.id}: {warning}")
        if result.outcome == "cancelled" and "batch halted" in result.reason and not self._halt_is_known:
            self._halt_is_known = True
            warnings.warn(f"batch {self.id}: each remaining item is cancelled, because {result.reason}")

    def _in_order(self, results: Iterator[tuple[Result, bool]]) -> Generator[Result, None, None]:
        """Sort results by their inputs. All others may have to wait for one slow item, so they wait in a file."""
        turn, has_failed = 0, False
        with contextlib.closing(_Waiting()) as waiting:

            def take(index: int) -> Result:
                record, fetched = pickle.loads(waiting.take(index))
                return Result(self._transport, record, record.get("task"), self.id, fetched)

            for result, is_unfinished in results:
                if not has_failed and not result.ok and result.outcome != "cancelled":
                    has_failed = True
                    if is_unfinished and result.record["index"] != turn:
                        # Unlike warnings.warn, this can't become an exception in a program that expects failures.
                        logging.getLogger("ecs").warning(
                            "batch %s: the first failure is that of item %d, %r: %s",
                            self.id, result.index, result.name[:80], result.failure,
                        )
                if result.record["index"] != turn:
                    waiting.put(result.record["index"], pickle.dumps((result.record, result._fetched)))
                    continue
                yield result
                while (turn := turn + 1) in waiting.places:
                    yield take(turn)
            for index in sorted(waiting.places):  # these have waited for results that were not asked for
                yield take(index)


def pass_on_warning(record: dict[str, Any]) -> None:
    """Pass on what the cluster has said about a batch, for example that it can't keep all results."""
    if record.get("warning"):
        warnings.warn(f"batch {record['id']}: {record['warning']}")


def _retry_body(failed_only: bool, changes: RetryOptions) -> IO[bytes] | None:
    """Return None without changes, because earlier releases take no body."""
    body = members(changes, RetryOptions.__annotations__)
    body.update(pace_members(changes.get("parallel"), changes.get("rate"), changes.get("halt")))
    if failed_only:
        body["failed_only"] = True
    if changes.get("files"):
        with contextlib.closing(Archive(changes["files"])) as files:
            if not (tar := files.compressed(MOST_BATCH_FILES)):
                raise ValueError("files: a retry can add at most 32 MiB after compression, so submit a new batch")
            body.update(files_tar=content(tar), files_digest=files.digest)
    return io.BytesIO(encode(body)) if body else None


class _Waiting:
    """Results that wait for their turn, in a temporary file of at most twice their size plus IN_MEMORY."""

    def __init__(self) -> None:
        self.places: dict[int, tuple[int, int]] = {}  # the offset and the size for each index
        self._file = _unbuffered_file()
        self._size = 0  # of the results that are still waiting

    def close(self) -> None:
        self._file.close()

    def put(self, index: int, data: bytes) -> None:
        self.places[index] = self._file.seek(0, os.SEEK_END), len(data)
        self._size += len(data)
        while data:
            data = data[self._file.write(data):]

    def take(self, index: int) -> bytes:
        offset, size = self.places.pop(index)
        self._file.seek(offset)
        data = self._file.read(size)
        self._size -= size
        if self._file.seek(0, os.SEEK_END) > 2 * self._size + IN_MEMORY:
            self._compact()
        return data

    def _compact(self) -> None:
        """Move to a new file. This copies fewer bytes than were taken since the last time."""
        with self._file as old:
            self._file, self._size = _unbuffered_file(), 0
            for index, (offset, size) in self.places.items():
                old.seek(offset)
                self.put(index, old.read(size))


def _unbuffered_file() -> IO[bytes]:
    """A forked child shares the file, and would write or rewind its copy of a buffer when it exits."""
    return tempfile.SpooledTemporaryFile(IN_MEMORY, "w+b", 0)


def _status(record: dict[str, Any]) -> BatchStatus:
    names = ("items", "waiting", "running", "succeeded", "failed", "cancelled")
    return BatchStatus(state=record["state"], record=record, **{name: record["counts"][name] for name in names})
