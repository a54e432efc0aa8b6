"""The classes for asyncio. Each passes its calls on to the blocking class whose name it has after "Async"."""

from __future__ import annotations

import copy
import functools
from collections.abc import AsyncGenerator, Callable, Sequence
from typing import TYPE_CHECKING, Any

from ._batch import Batch
from ._bridge import Call, T, awaitable, creator, finish, iterable, iterate
from ._client import Client
from ._command import Command, CommandOptions, CommandResult
from ._errors import Error, OutputIncomplete, TaskFailed
from ._options import Argument, Duration, LocalPath, TaskOptions
from ._owning import abandon
from ._result import STREAMS, Result, _Ending
from ._sandbox import Sandbox, abandon_all
from ._schedule import Schedule
from ._task import Chunk, Task

if TYPE_CHECKING:
    from typing_extensions import Unpack  # type checkers bring it with them


class AsyncResult(_Ending):
    """Like `Result`, but for asyncio.

    Reading an attribute never waits, because the client has already fetched up to 64 MiB of stdout and of stderr.
    """

    def __init__(self, result: Result) -> None:
        super().__init__(result.record, result.task, result.batch, result._fetched)
        self._blocking = result
        # This blocks, so results are wrapped in the thread of their call.
        self._failures = result._fetch_short_streams(result._transport.patience)

    save_stdout = awaitable(Result.save_stdout)
    save_stderr = awaitable(Result.save_stderr)
    read_file = awaitable(Result.read_file)
    download = awaitable(Result.download)

    async def fetch(self) -> None:
        """Fetch the output that is not in memory yet, because it is longer than 64 MiB or was unreachable earlier."""
        for name in STREAMS:
            await Call().run(functools.partial(self._blocking._fetch, name))

    def _fetch(self, name: str) -> None:
        if self._is_fetched(name):
            return
        if name in self._failures:
            raise copy.copy(self._failures[name])
        raise self._about(Error(
            f"the {name} of {self._name()} is too long to be fetched in advance: "
            f"use `await result.save_{name}(path)`, or call `await result.fetch()` first"
        ))


class AsyncTask:
    """Like `Task`, but for asyncio. Cancelling a call of one of its methods does not affect the task."""

    def __init__(self, task: Task) -> None:
        self.id = task.id
        self._blocking = task

    def __repr__(self) -> str:
        return f"<ecs.AsyncTask {self.id}>"

    status = awaitable(Task.status)
    cancel = awaitable(Task.cancel)

    async def wait(self, timeout: float | None = None) -> AsyncResult:
        """See `Task.wait`."""
        return await Call().run(lambda: AsyncResult(self._blocking.wait(timeout)))

    async def attempt(self, number: int) -> AsyncResult:
        """See `Task.attempt`."""
        return await Call().run(lambda: AsyncResult(self._blocking.attempt(number)))

    def follow(self) -> AsyncGenerator[Chunk, None]:
        """See `Task.follow`."""
        return iterate(self._blocking.follow, lambda chunk: chunk)


def _async_batch(batch: Batch) -> AsyncBatch:
    return AsyncBatch(batch)


class AsyncBatch:
    """Like `Batch`, but for asyncio. Cancelling a call of one of its methods does not affect the batch."""

    def __init__(self, batch: Batch) -> None:
        self._blocking = batch

    @property
    def id(self) -> str:
        """See `Batch.id`."""
        return self._blocking.id

    def __repr__(self) -> str:
        return f"<ecs.AsyncBatch {self.id}>"

    status = awaitable(Batch.status)
    wait = awaitable(Batch.wait)
    results = iterable(Batch.results, AsyncResult)
    update = awaitable(Batch.update)
    pause = awaitable(Batch.pause)
    resume = awaitable(Batch.resume)
    cancel = awaitable(Batch.cancel)
    failures = awaitable(Batch.failures)
    delete = awaitable(Batch.delete)
    retry = creator(Batch.retry, _async_batch, abandon)


class AsyncSchedule:
    """Like `Schedule`, but for asyncio."""

    def __init__(self, schedule: Schedule) -> None:
        self.name = schedule.name
        self._blocking = schedule

    def __repr__(self) -> str:
        return f"<ecs.AsyncSchedule {self.name}>"

    status = awaitable(Schedule.status)
    pause = awaitable(Schedule.pause)
    resume = awaitable(Schedule.resume)
    start = creator(Schedule.start, AsyncBatch, abandon)
    adopt = awaitable(Schedule.adopt)
    delete = awaitable(Schedule.delete)
    save_files = awaitable(Schedule.save_files)

    def items(self) -> AsyncGenerator[dict[str, Any], None]:
        """See `Schedule.items`."""
        return iterate(self._blocking.items, lambda item: item)


class AsyncCommand:
    """Like `Command`, but for asyncio. Cancelling a call of one of its methods does not affect the command."""

    def __init__(self, command: Command) -> None:
        self.task = command.task
        self.name = command.name
        self._blocking = command

    def __repr__(self) -> str:
        return f"<ecs.AsyncCommand {self.name} in {self.task}>"

    status = awaitable(Command.status)
    wait = awaitable(Command.wait)
    write = awaitable(Command.write)
    signal = awaitable(Command.signal)
    resize = awaitable(Command.resize)

    def follow(self) -> AsyncGenerator[Chunk, None]:
        """See `Command.follow`."""
        return iterate(self._blocking.follow, lambda chunk: chunk)


def _async_sandboxes(boxes: list[Sandbox]) -> list[AsyncSandbox]:
    return [AsyncSandbox(box) for box in boxes]


class AsyncSandbox:
    """Like `Sandbox`, but for asyncio. Leaving an `async with` block closes the sandbox, unless it is paused."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.id = sandbox.id
        self.task = AsyncTask(sandbox.task)
        self._blocking = sandbox

    def __repr__(self) -> str:
        return f"<ecs.AsyncSandbox {self.id}>"

    async def __aenter__(self) -> AsyncSandbox:
        self._blocking.__enter__()
        return self

    async def __aexit__(self, *exception: object) -> None:
        await finish(self._blocking.__exit__)

    close = awaitable(Sandbox.close)
    set_deadline = awaitable(Sandbox.set_deadline)
    network = awaitable(Sandbox.network)
    set_allowed_hosts = awaitable(Sandbox.set_allowed_hosts)
    start = creator(Sandbox.start, AsyncCommand, Command._abandon, kept_by="name")
    run_code = awaitable(Sandbox.run_code)
    remove_code_context = awaitable(Sandbox.remove_code_context)
    url = awaitable(Sandbox.url)
    revoke_links = awaitable(Sandbox.revoke_links)
    processes = awaitable(Sandbox.processes)
    signal_process = awaitable(Sandbox.signal_process)
    read_file = awaitable(Sandbox.read_file)
    write_file = awaitable(Sandbox.write_file)
    stat = awaitable(Sandbox.stat)
    list_files = awaitable(Sandbox.list_files)
    remove = awaitable(Sandbox.remove)
    upload = awaitable(Sandbox.upload)
    download = awaitable(Sandbox.download)
    commit = awaitable(Sandbox.commit)
    pause = awaitable(Sandbox.pause)
    resume = awaitable(Sandbox.resume)
    fork = creator(Sandbox.fork, _async_sandboxes, abandon_all)

    async def run(
        self,
        command: str | Sequence[Argument],
        *,
        on_output: Callable[[Chunk], object] | None = None,
        name: str | None = None,
        **options: Unpack[CommandOptions],
    ) -> CommandResult:
        """See `Sandbox.run`. `on_output` runs on the event loop, and may be a coroutine function."""
        call = Call()
        passed = call.on_loop(on_output)
        return await call.run(lambda: self._blocking.run(command, on_output=passed, name=name, **options))

    def command(self, name: str) -> AsyncCommand:
        """See `Sandbox.command`."""
        return AsyncCommand(self._blocking.command(name))

    async def commands(self) -> list[AsyncCommand]:
        """See `Sandbox.commands`."""
        return [AsyncCommand(command) for command in await Call().run(self._blocking.commands)]


class AsyncClient:
    """The client for asyncio, which has the same arguments and methods as `Client`.

    Await each call that makes a request, and use `async for` with `map`, `results` and `follow`.

    - Cancelling a call cancels the task or batch that the call has submitted, unless the call has an `idempotency_key`.
      A call that is cancelled during the submission waits up to 30 seconds for the id of the task or batch, and warns
      if no id arrives.
    - Start the event loop with `asyncio.run`, which cancels unfinished calls at its end. If you only stop an event
      loop, the tasks and batches of its calls keep running.
    - Each call has a thread and a connection of its own, so hundreds of calls can wait at once. For more tasks than
      that, use `map`.
    - `map` submits its batch when your `async for` loop begins, and reads the inputs in a separate thread. So pass
      `list(cursor)` for a cursor of sqlite3, and `[x async for x in source]` for an asynchronous source. If the call is
      cancelled while the iterator of the inputs blocks, nothing is submitted, but the thread still takes the next value
      from that iterator.
    - A child process that is forked in a coroutine must end with `os._exit`, as the children of multiprocessing do,
      because asyncio can't share a running event loop.
    """

    def __init__(
        self,
        endpoint: str | Sequence[str] | None = None,
        *,
        key: str | None = None,
        secret: str | None = None,
        ca_cert: LocalPath | None = None,
        context: str | None = None,
        patience: float = 20.0,
    ) -> None:
        self._blocking = Client(endpoint, key=key, secret=secret, ca_cert=ca_cert, context=context, patience=patience)
        self.endpoints = self._blocking.endpoints

    def __repr__(self) -> str:
        return f"<ecs.AsyncClient {','.join(self.endpoints)}>"

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    close = awaitable(Client.close)
    submit = creator(Client.submit, AsyncTask, abandon)
    map = iterable(Client.map, AsyncResult)
    dry_run = awaitable(Client.dry_run)
    stored_images = awaitable(Client.stored_images)
    remove_image = awaitable(Client.remove_image)
    set_secret = awaitable(Client.set_secret)
    secrets = awaitable(Client.secrets)
    remove_secret = awaitable(Client.remove_secret)
    identity = awaitable(Client.identity)
    submit_batch = creator(Client.submit_batch, AsyncBatch, abandon)
    set_schedule = creator(Client.set_schedule, AsyncSchedule, lambda _: None)  # a replacement cannot be undone
    schedules = awaitable(Client.schedules)

    async def run(
        self,
        image: str,
        command: Sequence[Argument] = (),
        *,
        on_output: Callable[[Chunk], object] | None = None,
        idempotency_key: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> AsyncResult:
        """See `Client.run`. `on_output` runs on the event loop, and may be a coroutine function."""
        call = Call()

        def run() -> AsyncResult:
            return AsyncResult(self._blocking.run(
                image, command, on_output=call.on_loop(on_output), idempotency_key=idempotency_key, **options
            ))

        return await call.run(lambda: _with_async_errors(run))

    async def sandbox(
        self,
        image: str,
        *,
        deadline: Duration | None = None,
        idempotency_key: str | None = None,
        **options: Unpack[TaskOptions],
    ) -> AsyncSandbox:
        """See `Client.sandbox`. Write `async with await client.sandbox(image) as box`."""

        def create() -> Sandbox:
            return self._blocking.sandbox(image, deadline=deadline, idempotency_key=idempotency_key, **options)

        def undo(box: Sandbox) -> None:
            if idempotency_key is None:
                abandon(box.task)

        return AsyncSandbox(await Call().run(lambda: _with_async_errors(create), undo))

    def task(self, id: str) -> AsyncTask:
        """See `Client.task`."""
        return AsyncTask(self._blocking.task(id))

    def find_sandbox(self, id: str) -> AsyncSandbox:
        """See `Client.find_sandbox`."""
        return AsyncSandbox(self._blocking.find_sandbox(id))

    def batch(self, id: str) -> AsyncBatch:
        """See `Client.batch`."""
        return AsyncBatch(self._blocking.batch(id))

    def schedule(self, name: str, *, owner: str | None = None) -> AsyncSchedule:
        """See `Client.schedule`."""
        return AsyncSchedule(self._blocking.schedule(name, owner=owner))


def _with_async_errors(function: Callable[[], T]) -> T:
    """Call a function, and replace the blocking result in its error."""
    try:
        return function()
    except (TaskFailed, OutputIncomplete) as error:
        if isinstance(error.result, Result):
            error.result = AsyncResult(error.result)
        raise
