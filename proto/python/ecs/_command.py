"""A command in a running task, and how it has ended."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import json
import time
import urllib.parse
import uuid
from collections.abc import Generator, Iterator, Mapping, Sequence
from typing import Any, TypedDict

from . import _interrupt
from ._duration import duration
from ._endpoint import BROKEN, Request, warn_once
from ._errors import CommandFailed, Error, NotFound, OutputLost, OutputTruncated, Unreachable, from_problem
from ._options import Argument, Duration, content, decode, strings, variables
from ._result import STREAMS, last_lines, printable
from ._task import Chunk
from ._transport import Transport, backoff, deadline_in, pace, path

_SILENCE = 45.0  # a control node sends an empty line of JSON more often
_STOP_WITHIN = 5.0
_MOST_LINE_BYTES = 1 << 20
_INPUT_BYTES = 64 << 10  # of one request


class CommandOptions(TypedDict, total=False):
    """The keyword options of `Sandbox.run` and `Sandbox.start`.

    By default, a command has the user, working directory and variables of its sandbox. Without a `timeout`, a command
    may run as long as its sandbox. With `tty`, the command gets a terminal.
    """

    user: str
    workdir: str
    env: Mapping[str, str]
    stdin: str | bytes
    tty: bool
    timeout: Duration


def command_request(command: str | Sequence[Argument], options: CommandOptions) -> dict[str, Any]:
    """Return the request for a command, without its name. The cluster checks the values."""
    request: dict[str, Any] = {"command": ["/bin/sh", "-c", command] if isinstance(command, str) else strings(command)}
    conversions: dict[str, Any] = {"env": variables, "stdin": content, "timeout": duration}
    for name, value in options.items():
        if name not in CommandOptions.__annotations__:
            raise TypeError(f"a command has no option {name!r}, but only {', '.join(CommandOptions.__annotations__)}")
        if value is not None:
            request[name] = conversions[name](value) if name in conversions else value
    return request


class CommandResult:
    """The result of a command that has ended.

    A failed command raises no exception. Test `ok`, or call `check`, to find out whether the command has succeeded.
    """

    def __init__(self, task: str, record: dict[str, Any]) -> None:
        self.task = task
        """The id of the sandbox."""
        self.name: str = record["name"]
        """The name of the command in its sandbox."""
        self.exit_code: int = record.get("exit_code", 0)
        """The exit code. If a signal has ended the command, the code is 128 plus the signal's number."""
        self.timed_out: bool = record.get("timed_out", False)
        """Whether the command was killed at its `timeout`."""
        self.shortage: str = record.get("shortage", "")
        """A sentence that names the limit, if a process was killed for lack of a resource while the command ran."""
        self.record = record
        """The HTTP API's record of the command, without the data of stdout and stderr."""
        streams = {name: record.get(name) or {} for name in STREAMS}
        self._kept = {name: decode(s.pop("encoding", None), s.pop("data", None)) for name, s in streams.items()}

    def __repr__(self) -> str:
        return f"<ecs.CommandResult exit_code={self.exit_code} timed_out={self.timed_out}>"

    @property
    def ok(self) -> bool:
        """Whether the command has exited with 0."""
        return self.exit_code == 0 and not self.timed_out

    @property
    def stdout(self) -> bytes:
        """All that the command wrote to stdout. Raises OutputTruncated if only the last part was kept."""
        return self._stream("stdout")

    @property
    def stderr(self) -> bytes:
        """All that the command wrote to stderr. Raises OutputTruncated if only the last part was kept."""
        return self._stream("stderr")

    @property
    def text(self) -> str:
        """`stdout` as UTF-8 text. Invalid bytes become U+FFFD."""
        return self.stdout.decode(errors="replace")

    @property
    def failure(self) -> str:
        """Why the command has not succeeded, with the last lines of stderr. The text is empty if `ok` is True."""
        if self.ok:
            return ""
        verdict = "was killed at its timeout" if self.timed_out else f"exited with {self.exit_code}"
        verdict += f": {self.shortage}" if self.shortage else ""
        return printable([verdict, *last_lines(self._kept["stderr"])])

    def check(self) -> CommandResult:
        """Return this result if it is `ok`, and raise CommandFailed otherwise."""
        if self.ok:
            return self
        error = CommandFailed(f"a command in task {self.task} {self.failure}")
        error.task, error.result = self.task, self
        raise error

    def _stream(self, name: str) -> bytes:
        kept, written = self._kept[name], (self.record.get(name) or {}).get("bytes", 0)
        if len(kept) >= written:
            return kept
        error = OutputTruncated(
            f"the command wrote {written} bytes to {name}, of which only the last {len(kept)} were kept: "
            "use on_output, redirect it to a file, or use the attribute tail of this error",
            tail=kept,
        )
        error.task = self.task
        raise error


class Command:
    """A command in a sandbox. `Sandbox.start` returns objects of this class.

    The command keeps running even if your Python program ends.
    """

    def __init__(self, transport: Transport, task: str, name: str, sent: int | None = None) -> None:
        if not name.strip("."):
            raise ValueError(f"{name!r} is not the name of a command")
        self.task = task
        """The id of the sandbox."""
        self.name = name
        """The command's name, with which `Sandbox.command` finds the command."""
        self._transport = transport
        self._path = path("tasks", task, "/exec/" + urllib.parse.quote(name, safe=""))
        self._sent = sent  # how much input it has taken, if that is known

    def __repr__(self) -> str:
        return f"<ecs.Command {self.name} in {self.task}>"

    def status(self) -> dict[str, Any]:
        """Return the command as the HTTP API describes it now, with fields such as `state` and `pid`."""
        return self._transport.call(Request("GET", self._path))

    def wait(self, timeout: float | None = None) -> CommandResult:
        """Return the result when the command has ended. After `timeout` seconds, raise WaitTimeout instead."""
        request = Request("GET", self._path, deadline=deadline_in(timeout))
        return CommandResult(self.task, self._transport.wait(request, f"the command {self.name}"))

    def follow(self) -> Generator[Chunk, None, None]:
        """Yield the output from its beginning, as the command writes it, until the command has ended.

        If you read more slowly than the command writes, the command waits for you. If a part of the output was
        overwritten before you could read it, OutputLost is raised when the command has ended.
        """
        at, missed = dict.fromkeys(STREAMS, 0), 0
        with contextlib.closing(self._lines(at)) as lines:
            for line in lines:
                if "exit" in line:
                    missed += sum(max(0, (line["exit"].get(name) or {}).get("bytes", 0) - at[name]) for name in STREAMS)
                    break
                chunk = Chunk(line["stream"], decode(line.get("encoding"), line.get("data")), 1)
                missed += max(0, line.get("offset", 0) - at[chunk.stream])
                at[chunk.stream] = line.get("offset", 0) + len(chunk.data)
                yield chunk
        if missed:
            error = OutputLost(f"{missed} bytes of the command's output were overwritten before they were read")
            error.task = self.task
            raise error

    def write(self, data: str | bytes = b"", *, close: bool = False) -> None:
        """Send input to a command that was started with `open_stdin` or `tty`.

        With `close=True`, the command's standard input is closed after `data`. Only one thread or program may write to
        a command at a time.
        """
        data = data.encode() if isinstance(data, str) else data
        if self._sent is None:
            self._sent = self._input({}, b"")
        for start in range(0, len(data) or 1, _INPUT_BYTES):
            # The offset keeps a repeated request from writing anything twice.
            query = {"offset": str(self._sent)}
            if close and start + _INPUT_BYTES >= len(data):
                query["close"] = "true"
            self._sent = None  # a request that fails may have written a part
            self._sent = self._input(query, data[start:start + _INPUT_BYTES])

    def signal(self, signal: str = "TERM") -> None:
        """Send a signal such as "INT" or "KILL" to the command's process group, unless the command has ended.

        If a connection breaks, the signal may arrive twice.
        """
        with contextlib.suppress(NotFound):
            self._post("/signal", {"signal": signal})
            return
        self.status()  # raises NotFound if there has never been such a command

    def resize(self, rows: int, cols: int) -> None:
        """Set the size of the terminal of a command that was started with `tty`."""
        self._post("/resize", {"rows": rows, "cols": cols})

    def _abandon(self) -> None:
        """Kill the command quickly, because its caller has stopped waiting."""
        headers = {"Content-Type": "application/json"}
        kill = Request("POST", self._path + "/signal", {}, headers, b'{"signal":"KILL"}', _STOP_WITHIN)
        with contextlib.suppress(Error), _interrupt.within(None):  # it may have ended
            self._transport.send(kill, patience=0)

    def _post(self, rest: str, body: dict[str, Any]) -> None:
        headers = {"Content-Type": "application/json"}
        self._transport.send(Request("POST", self._path + rest, headers=headers, body=json.dumps(body).encode()))

    def _input(self, query: dict[str, str], data: bytes) -> int:
        request = Request("POST", self._path + "/input", query, {"Content-Type": "application/octet-stream"}, data)
        return int(self._transport.call(request).get("taken", 0))

    def _lines(self, at: dict[str, int]) -> Generator[dict[str, Any], None, None]:
        """Yield the lines with output and then the exit. A new connection continues at the offsets in `at`."""
        request = Request("GET", self._path + "/output", headers={"X-ECS-Warning-Events": "true"}, timeout=_SILENCE)
        reader = {"reader": uuid.uuid4().hex}  # the service then ends an earlier connection that has broken unnoticed
        broken, give_up = 0, 0.0
        while True:
            began, why = time.monotonic(), "every connection is interrupted"
            offsets = {name: str(offset) for name, offset in at.items()}
            request = dataclasses.replace(request, query={**reader, **offsets})
            with contextlib.ExitStack() as stack:
                response = self._transport.repeat(lambda endpoint: stack.enter_context(endpoint.open(request)))
                for line in _read(response):
                    if "error" in line:
                        error = from_problem(line["error"])
                        if error.status < 500:
                            raise error
                        why = str(error)
                        break
                    broken = 0
                    if "warning" in line:
                        warn_once(line["warning"])
                    elif line:
                        yield line
            self._transport.elsewhere()
            if not broken:
                give_up = time.monotonic() + self._transport.patience
            elif time.monotonic() >= give_up:
                raise Unreachable(f"the output of the command {self.name} can't be followed: {why}")
            broken += 1
            pace(began)
            _interrupt.sleep(backoff(broken))


def _read(response: http.client.HTTPResponse) -> Iterator[dict[str, Any]]:
    """Yield the complete lines of one connection, until it ends or breaks."""
    while True:
        try:
            line = json.loads(response.readline(_MOST_LINE_BYTES))
        except (*BROKEN, ValueError):
            return
        yield line
