"""A task that the cluster has accepted."""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import time
import warnings
from collections.abc import Generator
from typing import Any, Literal

from . import _interrupt
from ._duration import duration
from ._endpoint import NEVER, Endpoint, Request
from ._errors import Conflict, OutputLost, OutputTruncated, Paused, Unavailable, WaitTimeout
from ._events import events
from ._options import Duration, decode
from ._pack import Archive
from ._result import STREAMS, Result
from ._transport import HOLD, Transport, backoff, deadline_in, path

_LOOK_EVERY = 5.0  # seconds; a new attempt waits a minute for its files
_LOG_EVERY = 10  # events with the progress of an image, which come once a second
_LOG_FIRST = 3  # a shorter download is not worth a warning


@dataclasses.dataclass(frozen=True)
class Chunk:
    """A piece of a program's output.

    If `attempt` is higher than in the previous piece, the task has been started again, and the output starts again from
    its beginning.
    """

    stream: Literal["stdout", "stderr"]
    data: bytes
    attempt: int


class Task:
    """A task in the cluster. `Client.submit` and `Client.task` return objects of this class.

    The task keeps running even if your Python program ends.
    """

    _kind = "task"

    def __init__(self, transport: Transport, id: str, files: Archive | None = None, key: str | None = None) -> None:
        self.id = id
        """The task's id, with which `Client.task` and ecsctl find the task."""
        self._transport = transport
        self._path = path("tasks", id)
        self._files = files  # those that each attempt has to be sent
        self._missing_files_key = key if files else None
        self._supplied = 0  # the last attempt that has been sent them

    def __repr__(self) -> str:
        return f"<ecs.Task {self.id}>"

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_files": None}  # they are in a temporary file of this process

    def status(self) -> dict[str, Any]:
        """Return the task as the HTTP API describes it now, with fields such as `state` and `image_progress`."""
        return self._transport.call(Request("GET", self._path))

    def wait(self, timeout: float | None = None) -> Result:
        """Return the result once the task has finished. After `timeout` seconds, raise WaitTimeout instead.

        The task keeps running after WaitTimeout. If the control nodes do not respond, WaitTimeout is raised at most 2
        seconds after `timeout`. The timeout does not interrupt a transfer of files or output that has begun.

        If the task is a sandbox that is paused without anybody's request, as by default at its deadline, Paused is
        raised.
        """
        deadline = deadline_in(timeout)

        def look(task: dict[str, Any]) -> None:
            _check_not_paused(task)
            self._supply(task, deadline)

        try:
            record = self._transport.wait(
                Request("GET", self._path, deadline=deadline), f"task {self.id}",
                hold=_LOOK_EVERY if self._files else HOLD, look=look,
            )
        except WaitTimeout as error:
            error.task = self.id
            raise
        if record.get("warning"):
            warnings.warn(record["warning"])
        return Result(self._transport, record, self.id, record.get("batch"))._prefetch(deadline)

    def attempt(self, number: int) -> Result:
        """Return the outcome and the output of an attempt that has ended, such as a failed one before a retry.

        Attempts are counted from 1, and `status()["attempts"]` lists them. The task may still be running. Raises
        ValueError if the attempt has not ended, and OutputLost if the cluster has no record of its output. Only the
        last attempt has files.
        """
        task = self.status()
        ended = [each for each in task["attempts"] if each["number"] == number and each.get("outcome")]
        if not ended:
            raise ValueError(f"task {self.id} lists no attempt {number} that has ended")
        if "stdout" in ended[0]:
            return Result(self._transport, ended[0], self.id, task.get("batch"))._prefetch()
        if task["state"] == "finished" and number == _last_attempt(task):
            return self.wait()
        outcome = ended[0]["outcome"]
        error = OutputLost(f"there is no output of attempt {number} of task {self.id}, which ended as {outcome}")
        error.task = self.id
        raise error

    def follow(self) -> Generator[Chunk, None, None]:
        """Yield the output from its beginning, as the program writes it, until the task has finished.

        If a part of the last attempt's output was missed, OutputTruncated or OutputLost is raised at the end.

        A piece of output need not be a whole line. If a control node fails, the client continues reading at the same
        byte from another control node.
        """
        received: dict[tuple[int, str], int] = {}
        task: dict[str, Any] = {}
        with contextlib.closing(events(self._transport, self.id, attached=True)) as stream:
            for kind, event in stream:
                if kind == "state":
                    task = event
                    _check_not_paused(task)
                    self._supply(task)
                elif kind == "output":
                    chunk = Chunk(event["stream"], decode(event.get("encoding"), event["data"]), event["attempt"])
                    key = chunk.attempt, chunk.stream
                    received[key] = received.get(key, 0) + len(chunk.data)
                    yield chunk
        last = _last_attempt(task)
        for name in STREAMS:
            written = task.get(name) or {}
            missed = written.get("bytes", 0) - received.get((last, name), 0)
            if missed > 0:
                lost = task.get("output_incomplete") or not written.get("truncated")
                why = "they are lost" if lost else "the option max_output has not kept them"
                error = (OutputLost if lost else OutputTruncated)(
                    f"{missed} bytes of the {name} of task {self.id} were missed, because {why}"
                )
                error.task = self.id
                raise error

    def cancel(self, grace: Duration | None = None) -> None:
        """Ask the task to stop. The program gets its stop signal, and is killed after `grace`.

        By default, `grace` is the value with which the task was submitted.
        """
        query = {} if grace is None else {"grace": duration(grace)}
        self._transport.call(Request("POST", self._path + "/cancel", query))

    def _await_start(self) -> dict[str, Any]:
        """Return the task when it runs, is paused or has finished. Log the progress of a slow image meanwhile."""
        reports = 0
        with contextlib.closing(events(self._transport, self.id, attached=False)) as stream:
            for kind, event in stream:
                if kind == "state" and event.get("paused"):
                    event = self.status()  # a control node that lags may still report the pause before a resume
                if kind == "state" and (event["state"] == "running" or event.get("paused")):
                    return event
                if kind == "state":
                    self._supply(event)
                if kind == "state" and (progress := event.get("image_progress")):
                    reports += 1
                    if reports % _LOG_EVERY == _LOG_FIRST:
                        _log_download(self.id, progress)
        return self.status()

    def _supply(self, task: dict[str, Any], deadline: float = NEVER) -> None:
        """Send the files if the task, as it is described, has an attempt that may be waiting for them."""
        if self._files is None:
            return
        # A sandbox that was saved has the files already, and may have changed them.
        if task["state"] == "finished" or any(attempt.get("saved") for attempt in task.get("attempts") or ()):
            self._files.close()
            self._files = self._missing_files_key = None
            return
        attempt = max(1, _last_attempt(task))
        # An attempt that still waits is sent even stored files, because the object store may be down.
        if attempt <= self._supplied or (task.get("files_stored") and task["state"] != "assigned"):
            return
        request = Request(
            "PUT", self._path + "/files", headers={"Content-Type": "application/x-tar"}, body=self._files.file,
            timeout=90.0, deadline=deadline,
        )

        def send(endpoint: Endpoint) -> float | None:
            """Return how long to pause if the task is not ready, which takes none of the client's patience."""
            try:
                with endpoint.open(request):
                    return None
            except Unavailable as error:
                if error.code not in ("not_ready", "busy"):
                    raise
                return max(error.retry_after, backoff(2))
            except Conflict as error:
                if error.code != "stale":
                    raise
                return None  # The attempt has its files already, or the task has finished.

        while (pause := self._transport.repeat(send, deadline=deadline)) is not None:
            self._transport.elsewhere()
            _interrupt.sleep(max(0.0, min(pause, deadline - time.monotonic())))
            if time.monotonic() >= deadline:
                return
        self._supplied = attempt


def _check_not_paused(task: dict[str, Any]) -> None:
    """Raise Paused if a sandbox is paused without anybody's request, because its end may then be days away."""
    pause = task.get("paused") or {}
    if not pause.get("unasked"):
        return
    detail = f"{pause['reason']}; its files are kept until {pause['expires']}, and Sandbox.resume starts it from them"
    error = Paused(f"the sandbox {task['id']} is paused: {detail}")
    error.task, error.status, error.code, error.detail = task["id"], 409, "paused", detail
    raise error


def _last_attempt(task: dict[str, Any]) -> int:
    """Return the number of the latest attempt, or 0. A sandbox does not list all of its attempts."""
    return max((int(attempt["number"]) for attempt in task.get("attempts") or ()), default=0)


def _log_download(id: str, progress: dict[str, int]) -> None:
    done, total = progress["done_bytes"] / 2**20, progress["total_bytes"] / 2**20
    text = f"{done:.1f} MiB of {total:.1f} MiB" if total else f"{done:.1f} MiB so far"
    logging.getLogger("ecs").warning("the sandbox %s waits for its image: %s", id, text)
