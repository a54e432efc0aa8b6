"""A running task in which commands are started, and files are read and written."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import io
import logging
import os
import posixpath
import stat
import tarfile
import tempfile
import urllib.parse
import uuid
import warnings
from collections.abc import Generator, Callable, Mapping, Sequence
from typing import IO, TYPE_CHECKING, Any, Literal

from . import _interrupt
from ._code import CodeResult
from ._command import Command, CommandOptions, CommandResult, command_request
from ._download import BLOCK
from ._doubt import Doubt
from ._duration import duration, seconds
from ._endpoint import Endpoint, Request
from ._errors import APIError, Error, FilesIncomplete, Restarted, advise, from_problem, is_outage
from ._extract import beside, extract
from ._feed import feeding, large_input
from ._images import StoredImage, stored_image
from ._network import Network, network_of
from ._options import MOST_REQUEST_BYTES, Argument, Duration, LocalPath, encode, host_entries, port_number, variables
from ._owning import abandon, clean_up
from ._pack import Archive, unsized_content
from ._start import start_failure
from ._task import Chunk, Task
from ._transport import HOLD, Transport, key_header, store

if TYPE_CHECKING:
    from typing_extensions import Unpack  # type checkers bring it with them

_MOST_BODY_BYTES = 16 << 20  # of code, or of a command with its input
_SILENCE = 90.0  # a control node holds a call while the task has yet to start
_QUIET_WAIT = 2.0  # after which a resume logs why it waits
_SAVE_WITHIN = 3600.0  # the response comes when all files are in the object store


@dataclasses.dataclass(frozen=True)
class FileEntry:
    """A file in a sandbox. For a symbolic link, the entry describes the link itself, and `link` is its target."""

    path: str
    type: Literal["file", "directory", "symlink", "other"]
    size: int
    mode: int
    owner: str
    group: str
    modified_at: str
    link: str = ""

    @property
    def name(self) -> str:
        """The last element of the path."""
        return posixpath.basename(self.path)


@dataclasses.dataclass(frozen=True)
class Process:
    """A process in a sandbox. `group` is the pid of the command that started it. `state` is a letter as in `ps`."""

    pid: int
    parent: int
    group: int
    uid: int
    state: str
    threads: int
    memory_bytes: int
    command: list[str]


@dataclasses.dataclass(frozen=True)
class Pause:
    """When and why a sandbox was paused.

    The sandbox's files were saved at `saved_at`. The sandbox ends at `expires`, unless it is resumed before then.
    """

    since: str
    expires: str
    saved_at: str
    cause: Literal["request", "deadline", "idle", "lost", "resume_failed"]
    reason: str


class Sandbox:
    """A running container that accepts commands. `Client.sandbox` and `Client.find_sandbox` return such objects.

    Leaving a `with` block closes the sandbox, unless it is paused or being paused. A sandbox that runs again after a
    `pause` is paused again instead if `find_sandbox` has returned this object, or if this object has paused it and
    has not called `resume` since. Without such a block, the sandbox runs until its deadline, even if your Python
    program ends. Threads may share a sandbox.

    In the methods for files, a path may be relative to the sandbox's working directory, or begin with `~`. These
    methods have the permissions of their argument `user`, which is the task's user by default.
    """

    def __init__(self, transport: Transport, task: Task, opened: bool = False) -> None:
        self.id = task.id
        """The id of the task, with which `Client.find_sandbox` and ecsctl find the sandbox."""
        self.task = task
        """The sandbox's `Task`, which gives you the `status`, and the result once the sandbox has ended."""
        self._transport = transport
        self._owner = os.getpid()
        self._opened = opened  # False if the sandbox may have files from before this object
        self._paused = False  # from a successful `pause` until a successful `resume`
        self._pausing = False  # while a call of `pause` is in progress, and after it has failed

    def __repr__(self) -> str:
        return f"<ecs.Sandbox {self.id}>"

    def __enter__(self) -> Sandbox:
        self._owner = os.getpid()
        return self

    def __exit__(self, *exception: object) -> None:
        if os.getpid() != self._owner:  # a forked child leaves the block too when it exits
            return
        try:
            # The cluster may not have seen the request of a pause yet.
            kept = self._pausing or clean_up(self.task, keep_resumed=self._paused or not self._opened)
        except Error as why:  # must not hide what the block has done or raised
            warnings.warn(f"the sandbox {self.id} continues until its deadline, because it could not be closed: {why}")
            return
        if kept and not self._paused:
            note = "the sandbox %s was not closed, because a pause was to keep its files; `close()` deletes them"
            logging.getLogger("ecs").warning(note, self.id)

    def close(self) -> None:
        """End the sandbox with all its commands and files, even if it is paused.

        The call succeeds if the sandbox has already ended.
        """
        self.task.cancel(grace=0)

    def set_deadline(self, after: Duration) -> None:
        """Set the sandbox's deadline to the time `after` from now, which may be earlier or later than before.

        The deadline can't be moved beyond the option `timeout`, or beyond the API key's quota on run time.
        """
        self._transport.call(self._json("/deadline", {"in": duration(after)}))

    def network(self) -> Network:
        """Return the hosts that the sandbox may reach now, and the hosts that it was not allowed to reach."""
        return network_of(self._transport.call(self._request("GET", "/network")))

    def set_allowed_hosts(self, hosts: Sequence[str]) -> Network:
        """Replace the egress allowlist, and return when the connections that the new list forbids are closed.

        An empty list blocks all hosts. If the sandbox was opened without `allow_hosts`, the call raises Conflict.
        """
        request = dataclasses.replace(self._json("/network", {"allow_hosts": host_entries(hosts)}), method="PUT")
        return network_of(self._transport.call(request))

    def run(
        self,
        command: str | Sequence[Argument],
        *,
        on_output: Callable[[Chunk], object] | None = None,
        name: str | None = None,
        **options: Unpack[CommandOptions],
    ) -> CommandResult:
        """Run a command, and return its result, even if the command has failed. A string is run by `/bin/sh -c`.

        The result has at most the last MiB of stdout and of stderr, while `on_output` gets all output as it appears. If
        the program does not exist, the call raises InvalidRequest. But if `command` is a string, a missing program
        makes the shell exit with 127.

        Ctrl-C or an error in `on_output` kills the command, unless you have given the command a `name`. An outage of
        the cluster does not kill the command, and the error's message then has the command's name. A repeated call with
        the same `name` does not start the command twice. But a sandbox forgets its commands when it is paused or moved.
        Waiting for an earlier command then raises NotFound, and a repeated call runs that command again.
        """
        later = large_input(options.get("stdin")) if on_output else None
        if later:
            del options["stdin"]
        running, request = self._prepare(command, name, options, await_reader=bool(on_output), open_stdin=bool(later))
        record, owner = None, os.getpid()
        try:
            with _interrupt.creating():  # an interruption waits for this response, so the node must not delay it
                record = self._transport.call(request, hold=0.0 if on_output or _interrupt.current() else HOLD)
            if on_output:
                with feeding(running, later), contextlib.closing(running.follow()) as chunks:
                    for chunk in chunks:
                        on_output(chunk)
            return CommandResult(self.id, record) if record["state"] == "finished" else running.wait()
        except Restarted:
            raise  # the command has ended, and a call that kills it could resume the sandbox
        except BaseException as error:
            if isinstance(error, Error) and is_outage(error):
                self._may_run(running, error)
            elif name is None and (record or not isinstance(error, APIError)):  # a refused command has not started
                if os.getpid() == owner:
                    running._abandon()
            raise

    def start(
        self,
        command: str | Sequence[Argument],
        *,
        open_stdin: bool = False,
        name: str | None = None,
        **options: Unpack[CommandOptions],
    ) -> Command:
        """Start a command in the background. With `open_stdin`, you can send it input with `Command.write`.

        A repeated call with the same `name` returns the same command, and starts nothing.
        """
        running, request = self._prepare(command, name, options, open_stdin=open_stdin or options.get("tty", False))
        try:
            with _interrupt.creating():
                self._transport.call(request)
        except Error as error:
            if is_outage(error):
                self._may_run(running, error)
            raise
        return running

    def command(self, name: str) -> Command:
        """Return the command that has this name. The call sends no request to the cluster."""
        return Command(self._transport, self.id, name)

    def commands(self) -> list[Command]:
        """Return the commands that are running, oldest first."""
        records = self._transport.call(self._request("GET", "/exec")).get("commands") or ()
        return [self.command(record["name"]) for record in records]

    def processes(self) -> list[Process]:
        """Return all processes, even in a sandbox that has used up its memory or its process ids."""
        records = self._transport.call(self._request("GET", "/processes")).get("processes") or ()
        return [Process(*(record[field.name] for field in dataclasses.fields(Process))) for record in records]

    def signal_process(self, pid: int | Literal["all"], signal: str = "TERM") -> None:
        """Send a signal such as "KILL" to a process, or raise NotFound if there is no such process.

        A negative `pid` names a process group. "all" means all processes, including the task's own program if there is
        one. The call works even in a sandbox that has used up its memory or its process ids.
        """
        if pid != "all" and not isinstance(pid, int):
            raise TypeError(f'pid must be a number or "all", not {pid!r}')
        self._transport.send(self._json(f"/processes/{-1 if pid == 'all' else pid}/signal", {"signal": signal}))

    def run_code(
        self,
        code: str,
        *,
        language: str | None = None,
        context: str | None = None,
        env: Mapping[str, str] | None = None,
        timeout: Duration | None = None,
    ) -> CodeResult:
        """Run code as a notebook does, and return its result, even if the code raises an exception.

        The image needs Python. `language` is "python", which is the default, or "bash". `env` has environment variables
        for this call. `context` names the interpreter process, and is the name of the language by default. The first
        call with a name creates that context, which keeps its variables until the sandbox is paused or moved.

        The code is interrupted by Ctrl-C, by a cancellation in asyncio, and at its `timeout`, which is a minute by
        default and at most an hour. If the response is lost, the call is not retried, and raises Uncertain.
        """
        if not isinstance(code, str):
            raise TypeError(f"expected the code as a string, not {type(code).__name__}")
        members: dict[str, Any] = {"code": code, "language": language, "context": context}
        if env is not None:
            members["env"] = dict(variable.split("=", 1) for variable in variables(env))
        if timeout is not None:
            members["timeout"] = duration(timeout)
        request = self._json("/code", {name: value for name, value in members.items() if value is not None})
        silence = min(86400.0, abs(seconds(members.get("timeout", "1m")) or 0)) + _SILENCE
        request = dataclasses.replace(request, timeout=silence, doubt=Doubt(once=True))
        return CodeResult(self.id, self._transport.call(request))

    def remove_code_context(self, context: str = "python") -> None:
        """End a context of `run_code` with its variables and processes.

        The call succeeds if there is no such context.
        """
        if not context.strip("."):
            raise ValueError(f"{context!r} is not the name of a context")
        self._transport.send(self._request("DELETE", "/code/" + urllib.parse.quote(context, safe="")))

    def url(self, port: int, *, expires_in: Duration | None = None) -> str:
        """Return a link to the HTTP server on a port. The server need not run yet. You may append a path to the link.

        Everyone who has the link can use the port until the link expires, by default after an hour, and at most after
        30 days. The link to one of the `public_ports` does not expire.
        """
        members = {} if expires_in is None else {"expires_in": duration(expires_in)}
        return str(self._transport.call(self._json(f"/ports/{port_number(port)}/link", members))["url"])

    def revoke_links(self) -> None:
        """Revoke all links to the sandbox's ports, and close the connections that were opened through them.

        Links that you create afterwards work, and public ports stay open.
        """
        self._transport.send(self._request("DELETE", "/links"))

    def read_file(self, path: str, *, user: str | None = None, max_bytes: int = 256 << 20) -> bytes:
        """Return the content of a file. Raises FilesIncomplete if the file has more than `max_bytes`."""
        content = io.BytesIO()
        self._fetch(self._request("GET", "/file", path=path, user=user), content, max_bytes)
        return content.getvalue()

    def write_file(self, path: str, content: str | bytes, *, mode: int | None = None, user: str | None = None) -> None:
        """Create or overwrite a file, and create any missing parent directories. Text is written as UTF-8."""
        if not isinstance(content, (str, bytes)):
            raise TypeError(f"expected a string or bytes, not {type(content).__name__}: upload sends a local file")
        data = content.encode() if isinstance(content, str) else content
        self._write(path, data if len(data) <= MOST_REQUEST_BYTES else io.BytesIO(data), mode, user)

    def stat(self, path: str, *, user: str | None = None) -> FileEntry:
        """Return the description of a file, or raise NotFound if the path does not exist."""
        return _entry(self._transport.call(self._request("GET", "/stat", path=path, user=user)))

    def list_files(self, path: str = ".", *, depth: int = 1, user: str | None = None) -> list[FileEntry]:
        """Return the entries of a directory, down to `depth` levels, sorted by path."""
        answer = self._transport.call(self._request("GET", "/directory", path=path, depth=str(depth), user=user))
        return [_entry(record) for record in answer.get("entries") or ()]

    def remove(self, path: str, *, user: str | None = None) -> None:
        """Remove a file, or a directory with everything in it. The call succeeds if the path does not exist."""
        self._transport.send(self._request("DELETE", "/file", path=path, user=user))

    def upload(self, local: LocalPath, to: str, *, user: str | None = None) -> None:
        """Copy a local file to the path `to` in the sandbox, or a local directory's contents into the directory `to`.

        If `to` ends with "/", a file is put into that directory under its own name. Links inside a directory are sent
        as links.
        """
        status = os.stat(local)
        if stat.S_ISDIR(status.st_mode):
            with contextlib.closing(Archive({"/": local}, with_root=False)) as archive:
                request = self._request("PUT", "/archive", path=to, user=user)
                headers = {"Content-Type": "application/x-tar"}
                self._transport.send(dataclasses.replace(request, headers=headers, body=archive.file))
        elif stat.S_ISREG(status.st_mode):
            content = unsized_content(local)
            with open(local, "rb") if content is None else io.BytesIO(content) as file:
                to += os.path.basename(local) if to.endswith("/") else ""
                self._write(to, file, 0o755 if os.name == "nt" else status.st_mode & 0o777, user)
        else:
            raise ValueError(f"{os.fspath(local)} is neither a regular file nor a directory")

    def download(self, path: str, to: LocalPath, *, user: str | None = None, max_bytes: int = 4 << 30) -> None:
        """Copy a file of the sandbox to the local path `to`, or a directory's contents into the local directory `to`.

        Nothing is written outside `to`, and no link that leads out of `to` is created. If a file or link is refused,
        the other files are saved, and then FilesIncomplete is raised.
        """
        absolute = self.stat(path, user=user).path
        with tempfile.TemporaryFile(dir=beside(os.fspath(to))) as file:

            def blocks() -> Generator[bytes, None, None]:
                file.seek(0)
                while block := file.read(BLOCK):
                    yield block

            self._fetch(self._request("GET", "/archive", path=path, follow="true", user=user), file, max_bytes)
            try:
                problems = extract(blocks, absolute, os.fspath(to), posixpath.dirname(absolute))
            except tarfile.TarError as error:
                problems = [f"the archive of {path} is damaged: {error}"]
        if problems:
            raise self._incomplete(problems)

    def commit(self, name: str) -> StoredImage:
        """Save the sandbox's files as a stored image with a name such as "crawler:3", replacing any image of that name.

        The sandbox is frozen for a moment, or for longer if it is writing files. The image gets the sandbox's user,
        working directory and variables, but not the secret variables. A secret that was written to a file is saved with
        the file. If the cluster has no object store, the call raises Conflict.
        """
        request = dataclasses.replace(self._json("/commit", {"name": name}), timeout=_SAVE_WITHIN)
        return stored_image(self._transport.call(request))

    def pause(self) -> Pause | None:
        """Save the sandbox's files, and free its CPU and memory. All processes end, unlike with `docker pause`.

        If the files can't be saved, the sandbox keeps running. The end of a `with` block keeps the sandbox in both
        cases, unless it can never be paused. The call returns None only if the sandbox has `auto_resume`, and another
        call has already resumed the sandbox.
        """
        self._pausing = True
        try:
            record = self._transport.call(dataclasses.replace(self._json("/pause", {}), timeout=_SAVE_WITHIN))
        except APIError as error:
            self._pausing = error.code not in ("no_object_store", "not_idle", "not_found")
            raise
        self._paused, self._pausing = True, False
        if not record.get("paused"):
            return None
        return Pause(*(record["paused"].get(field.name, "") for field in dataclasses.fields(Pause)))

    def resume(self, *, deadline: Duration | None = None, ignore_start: bool = False) -> None:
        """Start a paused sandbox again with its files, and return when the sandbox accepts commands.

        `deadline` counts from the new start, and is by default the duration with which the sandbox was opened. If the
        sandbox can't start, it keeps its files, and Paused is raised. If the start command of its template fails, it is
        paused again, and Conflict is raised. `ignore_start` lets you in to repair that. If the sandbox is already
        running, the call can only make the deadline later.
        """
        request = self._json("/resume", _deadline_in(deadline))
        before = None if ignore_start else self.task.status()
        record = self._transport.call(request, hold=_QUIET_WAIT)
        if record["state"] != "running":
            if because := record.get("waiting_because"):
                logging.getLogger("ecs").warning("the sandbox %s waits: %s", self.id, because)
            record = self.task._await_start()  # a repeated request would undo a pause that has come in between
        if paused := record.get("paused"):
            raise self._conflict("paused", f"is paused again: {paused.get('reason') or 'another call has paused it'}")
        if record["state"] == "finished":
            raise self._conflict("not_running", f"has ended as {record['outcome']}")
        if before is not None:
            self._await_start_command(before)
        self._paused = self._pausing = False

    def _await_start_command(self, before: dict[str, Any]) -> None:
        """Raise Conflict if the start command fails. `before` is the task as it was before the resume."""
        failure = start_failure(self._transport, self.id, before)
        if not failure:
            return
        outlook = "runs with its files"
        if before.get("paused"):  # otherwise the call that has resumed the sandbox decides what becomes of it
            self.pause()  # the caller stops at the error, so the deadline would otherwise delete the files
            outlook = "is paused again with its files, and `resume(ignore_start=True)` lets you in to repair it"
        raise self._conflict("start_command_failed", f"{outlook}. Its start command has failed: {failure}")

    def fork(
        self, count: int = 1, *, deadline: Duration | None = None, idempotency_key: str | None = None
    ) -> list[Sandbox]:
        """Return `count` independent copies of the sandbox, at most 100, with its current files but no processes.

        You must close each copy yourself. A call to a copy waits until the copy has started. If the cluster accepts
        only some of the copies, `fork` closes the accepted copies and raises the cluster's error. With an
        `idempotency_key`, the accepted copies stay open, so that you can repeat the call. A copy counts as refused if
        the start command of its template fails.
        """
        if count < 1:
            raise ValueError("count must be at least 1")
        request = self._json("/fork", {"count": count, **_deadline_in(deadline)})
        headers = {**request.headers, **key_header(idempotency_key)}
        answer = self._transport.submit(dataclasses.replace(request, headers=headers, timeout=_SAVE_WITHIN))
        copies = [submitted_sandbox(Task(self._transport, record["id"]), record) for record in answer["tasks"]]
        if not answer.get("refused"):
            return copies
        error = from_problem(answer["refused"])
        if idempotency_key is None:
            abandon_all(copies)
        fate = "were closed again" if idempotency_key is None else "continue"
        advise(error, f"the {len(copies)} of {count} copies that were accepted {fate}")
        raise error

    def _conflict(self, code: str, what: str) -> APIError:
        return from_problem({"status": 409, "code": code, "title": f"the sandbox {self.id} {what}", "task": self.id})

    def _prepare(
        self, command: str | Sequence[Argument], name: str | None, options: CommandOptions, **flags: bool
    ) -> tuple[Command, Request]:
        """Return a command and the request that starts it. Its name makes that request safe to repeat."""
        running = Command(self._transport, self.id, uuid.uuid4().hex) if name is None else self.command(name)
        members = {**command_request(command, options), **{flag: True for flag, on in flags.items() if on}}
        return running, dataclasses.replace(self._json("/exec", {**members, "name": running.name}), doubt=Doubt())

    def _may_run(self, command: Command, error: Error) -> None:
        error.task = self.id
        advise(error, f"the command may be running, and a repeated call with name={command.name!r} returns to it")

    def _request(self, method: str, rest: str, **query: str | None) -> Request:
        given = {name: value for name, value in query.items() if value is not None}
        return Request(method, self.task._path + rest, given, timeout=_SILENCE)

    def _json(self, rest: str, members: dict[str, Any]) -> Request:
        body = encode(members)
        if len(body) > _MOST_BODY_BYTES:
            raise ValueError(
                f"the request has {len(body)} bytes, but may have at most 16 MiB: "
                "send large input with write_file or Command.write, not as code, stdin, arguments or variables"
            )
        return Request("POST", self.task._path + rest, headers={"Content-Type": "application/json"}, body=body)

    def _write(self, path: str, body: bytes | IO[bytes], mode: int | None, user: str | None) -> None:
        request = self._request("PUT", "/file", path=path, user=user, mode=None if mode is None else f"{mode:04o}")
        headers = {"Content-Type": "application/octet-stream"}
        self._transport.send(dataclasses.replace(request, headers=headers, body=body))

    def _fetch(self, request: Request, to: IO[bytes], most: int) -> None:
        """Store a complete response. After an interruption it is fetched anew, because it may have changed."""

        def attempt(endpoint: Endpoint) -> None:
            to.truncate(to.seek(0))
            with endpoint.open(request) as response:
                while block := response.read1(256 << 10):
                    if to.tell() + len(block) > most:
                        raise self._incomplete([f"{request.query['path']} has more than {most} bytes: raise max_bytes"])
                    store(to, block)
                if response.length:
                    raise http.client.HTTPException("the response has ended too early")
                response.read()  # completes the response, so that its connection is used again

        self._transport.repeat(attempt)

    def _incomplete(self, problems: list[str]) -> FilesIncomplete:
        more = f"; and {len(problems) - 5} more" if len(problems) > 5 else ""
        error = FilesIncomplete(f"files of task {self.id} are missing: {'; '.join(problems[:5])}{more}", problems)
        error.task = self.id
        return error


def submitted_sandbox(task: Task, record: dict[str, Any]) -> Sandbox:
    """Return the sandbox of a submission. If that was a repeated one, the sandbox may have been paused before."""
    was_paused = any(attempt.get("outcome") == "paused" for attempt in record.get("attempts") or ())
    return Sandbox(task._transport, task, opened=not was_paused)


def abandon_all(boxes: list[Sandbox]) -> None:
    """Close sandboxes that their caller will never get."""
    for box in boxes:
        abandon(box.task)


def _deadline_in(deadline: Duration | None) -> dict[str, str]:
    return {} if deadline is None else {"deadline_in": duration(deadline)}


def _entry(record: dict[str, Any]) -> FileEntry:
    return FileEntry(
        record["path"], record["type"], record.get("size", 0), int(record.get("mode", "0"), 8),
        record.get("owner", ""), record.get("group", ""), record.get("modified_at", ""), record.get("link", ""),
    )
