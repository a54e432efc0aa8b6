"""Batches and tasks that the cluster runs at certain times."""

from __future__ import annotations

import dataclasses
import logging
import shutil
import tempfile
import warnings
from collections.abc import Generator, Mapping
from datetime import date, datetime
from typing import Any

from ._batch import STORE_WITHIN, Batch
from ._endpoint import Endpoint, Request
from ._errors import Error, InvalidRequest
from ._options import LocalPath, Webhook, encode
from ._owning import abandon
from ._result import printable
from ._submission import Submission
from ._transport import Transport, key_header, path, store


@dataclasses.dataclass(frozen=True)
class ScheduleStatus:
    """A schedule with its `next` five due times and its last 20 `runs`, of which the newest comes first.

    Each run has `due_at` and a `state`, and either its `batch` or the `reason` why it did not start. In the list of
    `Client.schedules`, `next` and `runs` have at most one entry, and `command` lacks what the items add. `record` is
    the HTTP API's response, which has all settings.
    """

    name: str
    cron: str
    paused: bool
    stopped_because: str
    next: list[datetime]
    runs: list[dict[str, Any]]
    record: dict[str, Any] = dataclasses.field(repr=False, compare=False)

    @property
    def attention(self) -> dict[str, str] | None:
        """The `reason` (failed, stopped or overdue) and the `cause` if the schedule needs attention, or else None."""
        return self.record.get("attention")

    @property
    def command(self) -> list[str]:
        """The command, with `{column}` or `{}` where the items differ."""
        return [*self.record["spec"].get("command", ()), *self.record.get("item_pattern", {}).get("args", ())]


class Schedule:
    """A schedule in the cluster. `Client.set_schedule` and `Client.schedule` return objects of this class."""

    def __init__(self, transport: Transport, name: str, owner: str | None = None) -> None:
        self.name = name
        """The name of the schedule and of its runs, with which `Client.batch` finds the newest run."""
        self._transport = transport
        self._path = path("schedules", name)
        self._query = {"owner": owner} if owner else {}

    def __repr__(self) -> str:
        return f"<ecs.Schedule {self.name}>"

    def status(self) -> ScheduleStatus:
        """Return the schedule's next times and its last runs."""
        return schedule_status(self._transport.call(Request("GET", self._path, self._query)))

    def items(self) -> Generator[dict[str, Any], None, None]:
        """Iterate over the items of your own schedule, as the HTTP API describes them. They have no secrets."""
        query = self._query
        while True:
            page = self._transport.call(Request("GET", self._path + "/input", query))
            yield from page["items"]
            if not page.get("next_cursor"):
                return
            query = {**query, "cursor": page["next_cursor"]}

    def save_files(self, to: LocalPath, *, item: int = 0) -> None:
        """Save the files that an `item` of your own schedule gets, with those that all items share, as the tar `to`."""
        request = Request("GET", self._path + "/files", {**self._query, "item": str(item)})

        def attempt(endpoint: Endpoint) -> None:
            with endpoint.open(request) as response:
                file.seek(0)
                file.truncate()
                while block := response.read(1 << 20):
                    store(file, block)

        with tempfile.TemporaryFile() as file:  # a download that fails replaces nothing
            self._transport.repeat(attempt)
            file.seek(0)
            with open(to, "wb") as saved:
                shutil.copyfileobj(file, saved)

    def pause(self) -> None:
        """Skip the due times from now on. A run that has started continues."""
        self._transport.call(Request("POST", self._path + "/pause", self._query))

    def resume(self) -> None:
        """End the pause. The runs that were skipped do not start. Raises Conflict if the schedule cannot run."""
        self._transport.call(Request("POST", self._path + "/resume", self._query))

    def start(self, *, at: datetime | date | str | None = None, idempotency_key: str | None = None) -> Batch:
        """Start an additional run of your own schedule now, even if it is paused, and return the run's batch.

        With `at`, the run is for that earlier time, and a run for a later time remains the result of the name. A time
        without a zone is in the schedule's, and a date stands for the only due time of that day.
        Raises Conflict if an earlier run is unfinished, unless the schedule has `overlap`.
        """
        query = dict(self._query)
        if at is not None:
            query["at"] = at if isinstance(at, str) else at.isoformat()
        request = Request("POST", self._path + "/start", query, key_header(idempotency_key))
        return Batch(self._transport, self._transport.submit(request)["id"])

    def adopt(self, *, webhook: Webhook | None = None) -> None:
        """Make this schedule of your team run with your API key. Its webhook is dropped unless you give one."""
        headers, body = {"Content-Type": "application/json"}, encode({"webhook": webhook} if webhook else {})
        self._warn(self._transport.call(Request("POST", self._path + "/adopt", self._query, headers, body)))

    def delete(self) -> None:
        """Remove the schedule and its input. Its runs continue, and keep their results."""
        self._transport.send(Request("DELETE", self._path, self._query))

    def _store(self, submission: Submission, timing: Mapping[str, object], is_batch: bool) -> Schedule:
        headers = {"Content-Type": "application/x-ndjson" if is_batch else "application/json"}
        large_files = submission.announce_files()

        def put() -> dict[str, Any]:
            with submission.body({name: value for name, value in timing.items() if value}) as body:
                return self._transport.call(Request("PUT", self._path, {}, headers, body, STORE_WITHIN))

        try:
            record = put()
        except InvalidRequest as error:
            if not submission.drop_refused_pattern(error):
                raise
            record = put()
        if record.get("upload"):
            upload = Batch(self._transport, record["upload"])
            try:
                if not submission.send_files(upload, large_files, 0):
                    raise Error(f"the schedule {self.name} was not stored, because its upload has ended: set it again")
            except BaseException:
                abandon(upload)
                raise
        if record.get("replaced"):
            # Unlike warnings.warn, this can't become an exception in a program that means to replace the schedule.
            logging.getLogger("ecs").warning("schedule %s replaces %s", self.name, printable([record["replaced"]]))
        self._warn(record)
        return self

    def _warn(self, record: dict[str, Any]) -> None:
        if record.get("warning"):
            warnings.warn(f"schedule {self.name}: {record['warning']}")


def schedule_status(record: dict[str, Any]) -> ScheduleStatus:
    """Convert a response."""
    times = [datetime.fromisoformat(time.replace("Z", "+00:00")) for time in record["next"] or ()]
    paused, because = record.get("paused", False), record.get("stopped_because", "")
    return ScheduleStatus(record["name"], record["cron"], paused, because, times, record["runs"] or [], record)
