"""How a task has ended, with its output and its files."""

from __future__ import annotations

import abc
import contextlib
import io
import os
import posixpath
import tarfile
import threading
from collections.abc import Callable, Generator, Iterator
from typing import IO, Any, TypeVar

from ._download import STORE_PATIENCE, Damaged, download, replacing
from ._endpoint import NEVER, Request
from ._errors import APIError, Error, FilesIncomplete, OutputLost, OutputTruncated, TaskFailed, is_outage
from ._extract import extract, parts_of
from ._network import RefusedHost, refused_hosts
from ._options import LocalPath, decode
from ._tar import Source, read_file
from ._transport import Transport, path

STREAMS = ("stdout", "stderr")

_MOST_ON_AGENT = 64 << 20  # a longer stream is in an object store, and is fetched only when it is used

E = TypeVar("E", bound="_Ending")


class _Ending(abc.ABC):
    """What `Result` and `AsyncResult` have in common: all that takes no request."""

    def __init__(self, record: dict[str, Any], task: str | None, batch: str | None, fetched: dict[str, bytes]) -> None:
        self.task = task
        """The id of the task. The value is None for an item whose batch was cancelled before the item's turn."""
        self.batch = batch
        """The id of the batch, if the task is an item of a batch."""
        self.outcome: str = record["outcome"]
        """How the task has ended, for example "exited", "timed_out" or "image_not_found"."""
        self.exit_code: int | None = record.get("exit_code")
        """The program's exit code. It is None if the program did not run to its end."""
        self.reason: str = record.get("reason", "")
        """The cluster's explanation, if something went wrong."""
        self.refused_hosts: list[RefusedHost] = refused_hosts(record)
        """The last 32 hosts that a task with `allow_hosts` was refused or could not reach, the most recent one last."""
        self.index: int = record.get("original_index", 0)
        """The item's index among the inputs, from 0. In a retry, each item keeps its index from the first batch."""
        self.position: int = record.get("position", 0)
        """The item's number in the order in which the items of the batch ended, from 1."""
        self.args: list[str] = record.get("args", [])
        """The item's arguments. If the command has a placeholder, the arguments are the words of the item's command
        from the first placeholder on.
        """
        cells = record.get("cells") or {}  # the cluster drops an empty name, so a single empty cell stands for it
        self.name: str = record.get("name") or ("" if list(cells.values()) == [""] else " ".join(self.args))
        """The input that the item was made from, as a text of up to 4,096 characters. If a batch without `download`
        would exceed 1 GiB only because of its names and cells, the client does not send the names and cells. The name
        is then made from `args`.
        """
        self.cells: dict[str, str] = {column: cell for column, cell in cells.items() if column}
        """If the input was a dictionary, the values of the columns that the call has used, as text."""
        self.line: int | None = record.get("line")
        """If the input was a row from `read_table`, the number of the line on which the row begins, from 1."""
        self.row: list[str] = record.get("row") or []
        """With `keep_columns`, the cells of the whole row. `Batch.status().record["columns"]` has their names."""
        self.record = record
        """The HTTP API's record of the task or item, without the data of stdout and stderr."""
        self._fetched = fetched

    def __repr__(self) -> str:
        return f"<ecs.{type(self).__name__} task={self.task} outcome={self.outcome} exit_code={self.exit_code}>"

    @property
    def ok(self) -> bool:
        """Whether the program has exited with 0."""
        return self.outcome == "exited" and self.exit_code == 0

    @property
    def stdout(self) -> bytes:
        """All of the program's stdout, in memory. Raises OutputTruncated or OutputLost if a part is missing."""
        return self._stream("stdout")

    @property
    def stderr(self) -> bytes:
        """All of the program's stderr, in memory. Raises OutputTruncated or OutputLost if a part is missing."""
        return self._stream("stderr")

    @property
    def text(self) -> str:
        """`stdout` as UTF-8 text. Invalid bytes become U+FFFD."""
        return self.stdout.decode(errors="replace")

    @property
    def failure(self) -> str:
        """Why the task has not succeeded, with the last lines of stderr if they are known.

        The text is empty if `ok` is True.
        """
        if self.ok:
            return ""
        verdict = f"exited with {self.exit_code}" if self.outcome == "exited" else f"ended as {self.outcome}"
        lines = [f"{verdict}: {self.reason}" if self.reason else verdict]
        stderr = self.record.get("stderr") or {}
        end = _tail(stderr)
        if not end and len(self._fetched["stderr"]) == stderr.get("bytes"):
            end = self._fetched["stderr"]
        lines += last_lines(end)
        if self.record.get("hint"):
            lines.append(self.record["hint"])
        elif self.refused_hosts:  # the items of a batch have no hint
            hosts = (f"{each.host} ({each.reason.replace('_', ' ')})" for each in self.refused_hosts[-8:])
            lines.append(f"the task could not reach {', '.join(hosts)}")
        return printable(lines)

    def check(self: E) -> E:
        """Return this result if it is `ok`, and raise TaskFailed otherwise."""
        if self.ok:
            return self
        error = TaskFailed(f"{self._name()} {self.failure}")
        error.result = self
        raise self._about(error)

    @abc.abstractmethod
    def _fetch(self, name: str) -> None:
        """Make sure that all that the cluster has kept of a stream is in memory."""

    def _stream(self, name: str) -> bytes:
        self._check_remembered()
        self._fetch(name)
        self._check_whole(name)
        return self._fetched[name]

    def _is_fetched(self, name: str) -> bool:
        return len(self._fetched[name]) >= int(self._described(name).get("kept", 0))

    def _described(self, name: str) -> dict[str, Any]:
        return self.record.get(name) or {}

    def _check_whole(self, name: str) -> None:
        stream = self._described(name)
        if stream.get("truncated"):
            raise self._about(OutputTruncated(
                f"{self._name()} wrote {stream['bytes']} bytes to {name}, of which only {stream.get('kept', 0)} were "
                "kept: raise the option max_output, or use the attributes data and tail of this error",
                self._fetched[name], _tail(stream),
            ))

    def _check_remembered(self) -> None:
        if self.record.get("forgotten"):
            raise self._about(OutputLost(f"the cluster has deleted the record of {self._name()}, and its output too"))

    def _about(self, error: Error) -> Error:
        error.task, error.batch = self.task, self.batch
        return error

    def _name(self) -> str:
        return f"task {self.task}" if self.task else f"item {self.index} of batch {self.batch}"


class Result(_Ending):
    """The result of a finished task, or of a finished item of a batch.

    A failed program raises no exception. Test `ok`, or call `check`, to find out whether the program has succeeded.

    The client fetches the whole output and checks its hash. If stdout or stderr is larger than 64 MiB, that stream is
    fetched only when you use it. If a stream is incomplete, the rest of the result remains usable.

    An interrupted download continues at the same byte, and has no time limit while it makes progress. The download
    raises Unavailable or Unreachable when nothing has arrived for the time in the client's `patience`. If the result is
    in an object store, the client waits for at least 5 minutes. You can try again after these errors.

    `record.get("stored")` says whether the object store has the output and the files. While that value is False, the
    output and the files are only on a node, and `record["not_stored_because"]` has the reason.
    """

    def __init__(
        self, transport: Transport, record: dict[str, Any], task: str | None, batch: str | None,
        fetched: dict[str, bytes] | None = None,
    ) -> None:
        super().__init__(record, task, batch, _take_inline(record) if fetched is None else fetched)
        self._transport = transport
        self._on_outage: Callable[[Error], None] | None = None  # tells `map` why its loop may end
        self._lock = threading.Lock()

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_lock": None, "_on_outage": None}

    def __setstate__(self, state: dict[str, Any]) -> None:
        vars(self).update(state, _lock=threading.Lock())

    def save_stdout(self, to: LocalPath | IO[bytes]) -> None:
        """Write stdout of any size to a path or to a binary file, without holding it in memory.

        An existing file at the path is replaced only when the download is complete. If the program wrote more than
        the cluster has kept, the kept part is saved, and then OutputTruncated is raised.
        """
        self._save("stdout", to)

    def save_stderr(self, to: LocalPath | IO[bytes]) -> None:
        """Write stderr to a path or to a binary file, in the same way as `save_stdout` writes stdout."""
        self._save("stderr", to)

    def read_file(self, path: str) -> bytes:
        """Return the content of a file that was kept through the option `outputs`.

        Raises FilesIncomplete if the file is not available.
        """
        with self._outputs() as source:
            content = read_file(source, posixpath.normpath(path).lstrip("/"))
        if content is None:
            raise self._incomplete(self._not_kept(path) or [f"{path} is not a file among the task's outputs"])
        if problems := self._untold_rollback():
            raise self._incomplete(problems)
        return content

    def download(self, path: str, to: LocalPath) -> None:
        """Download `path`, which must have been kept through the option `outputs`.

        A file is saved under the name `to`, and the contents of a directory are saved in the directory `to`. Nothing is
        written outside `to`, and no link that leads out of `to` is created. If a file is missing or was refused, the
        other files are saved, and then FilesIncomplete is raised.

        Links in the destination are replaced instead of followed. A destination that is itself a link is refused,
        unless its name ends with "/". Files may have any size. They are first written into a directory `.ecs-*` in or
        beside the destination, and are renamed once the hash is verified. So a failed download replaces nothing.

        Each call of `download` or `read_file` fetches all output files of the task. The call fetches them twice if a
        link leads to a file that the first pass has skipped.
        """
        self._extract(path, to, [])

    def _extract(self, path: str, to: LocalPath, arrived: list[str]) -> None:
        path = posixpath.normpath(path)
        with self._outputs() as source:
            problems = self._not_kept(path) + extract(source, path, os.fspath(to), arrived=arrived)
        if problems:
            raise self._incomplete(problems)

    def _prefetch(self, deadline: float = NEVER) -> Result:
        """Fetch the output while its node still has it. A failure shows when the output is used."""
        self._fetch_short_streams(0, deadline)
        return self

    def _fetch_short_streams(self, patience: float, deadline: float = NEVER) -> dict[str, Error]:
        """Fetch the streams that a node may have, and return the error of each that has failed."""
        failures = {}
        for name in STREAMS:
            if self._described(name).get("kept", 0) <= _MOST_ON_AGENT:
                try:
                    self._fetch(name, patience, deadline)
                except Error as error:
                    failures[name] = error
        return failures

    def _fetch(self, name: str, patience: float | None = None, deadline: float = NEVER) -> None:
        with self._lock:
            if not self._is_fetched(name):
                buffer = io.BytesIO()
                try:
                    self._copy(name, buffer, patience, deadline)
                except OutputLost as error:
                    if isinstance(error.__context__, Damaged):
                        buffer = io.BytesIO()
                    error.data = buffer.getvalue()
                    raise
                finally:
                    self._fetched[name] = buffer.getvalue()

    def _save(self, name: str, to: LocalPath | IO[bytes]) -> None:
        self._check_remembered()
        if isinstance(to, (str, os.PathLike)):
            with replacing(os.fspath(to)) as file:
                self._copy(name, file)
        else:
            self._copy(name, to)
        self._check_whole(name)

    def _copy(self, name: str, to: IO[bytes], patience: float | None = None, deadline: float = NEVER) -> None:
        """Write all that the cluster keeps of a stream."""
        stream, head = self._described(name), self._fetched[name]
        to.write(head)
        if not self.task or len(head) >= stream.get("kept", 0):
            return
        query = {"stream": name}
        if "attempt" in stream:
            query["attempt"] = str(stream["attempt"])
        request = Request("GET", path("tasks", self.task, "/output"), query, deadline=deadline)
        blocks = self._download(request, head, stream["kept"], stream.get("sha256", ""), patience)
        try:
            with contextlib.closing(blocks):
                for block in blocks:
                    to.write(block)
        except (APIError, OutputLost) as error:
            if not _is_lost(error):
                raise
            message = f"the {name} of {self._name()} is lost: {error}"
            raise self._about(OutputLost(message, head, _tail(stream))) from None

    @contextlib.contextmanager
    def _outputs(self) -> Iterator[Source]:
        self._check_remembered()
        outputs = self.record.get("outputs")
        if not outputs or not self.task:
            raise self._incomplete(["the option outputs has named no paths, or the program never ran"])
        if outputs.get("lost"):
            raise self._about(OutputLost(f"the files of {self._name()} are lost: {outputs['lost']}"))
        request = Request("GET", path("tasks", self.task, "/outputs"))
        size, sha256 = outputs["bytes"], outputs["sha256"]
        try:
            yield lambda: self._download(request, b"", size, sha256)
        except (APIError, OutputLost, tarfile.TarError) as error:
            if not _is_lost(error):
                raise
            raise self._about(OutputLost(f"the files of {self._name()} are lost: {error}")) from None

    def _download(
        self, request: Request, head: bytes, size: int, sha256: str, patience: float | None = None
    ) -> Generator[bytes, None, None]:
        if patience is None and (self.record.get("stored") or size > _MOST_ON_AGENT):
            patience = max(self._transport.patience, STORE_PATIENCE)
        try:
            yield from download(self._transport, request, head, size, sha256, patience)
        except Error as error:
            self._about(error)
            if self._on_outage and is_outage(error):
                self._on_outage(error)
            raise

    def _not_kept(self, path: str) -> list[str]:
        """Return a line for everything at or below a path that the cluster has not kept."""
        outputs, top = self.record["outputs"], parts_of(path)

        def concerns(other: str) -> bool:
            return other.startswith("...") or all(a == b for a, b in zip(top, parts_of(other)))

        lines = [f"the program has not created {other}" for other in outputs.get("missing", ()) if concerns(other)]
        named = [file["path"] for file in outputs.get("left_out", ())]
        lines += [f"{other!r} did not fit into the limits for outputs" for other in named if concerns(other)]
        if outputs.get("truncated") and (not named or outputs.get("left_out_count", 0) > len(named)):
            lines.append("some files did not fit into the limits for outputs")
        return lines + self._untold_rollback()

    def _untold_rollback(self) -> list[str]:
        """Return a line if a sandbox has ended before any call could report its rollback."""
        rollback = self.record.get("rollback")
        if not rollback or rollback.get("reported"):
            return []
        return [f"the sandbox was cut off at {rollback['to']}, so its files may be incomplete (download saves them)"]

    def _incomplete(self, problems: list[str]) -> Error:
        more = f"; and {len(problems) - 5} more" if len(problems) > 5 else ""
        message = f"files of {self._name()} are missing: {'; '.join(problems[:5])}{more}"
        return self._about(FilesIncomplete(message, problems))


def last_lines(output: bytes) -> list[str]:
    """Return the end of a program's output for a message. It begins with a whole character."""
    return output[-2000:].lstrip(bytes(range(0x80, 0xC0))).decode(errors="replace").splitlines()[-5:]


def printable(lines: list[str]) -> str:
    """Join lines that a program has written. It must not control the terminal on which they are printed."""
    return "\n".join("".join(c if c.isprintable() or c == "\t" else "\ufffd" for c in line) for line in lines)


def _take_inline(record: dict[str, Any]) -> dict[str, bytes]:
    streams = {name: record.get(name) or {} for name in STREAMS}
    return {name: decode(stream.pop("encoding", None), stream.pop("data", None)) for name, stream in streams.items()}


def _tail(stream: dict[str, Any]) -> bytes:
    return decode(stream.get("tail_encoding"), stream.get("tail"))


def _is_lost(error: Exception) -> bool:
    return not isinstance(error, APIError) or error.code in ("output_lost", "not_found")
