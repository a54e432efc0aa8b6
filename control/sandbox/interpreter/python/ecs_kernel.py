"""The process that runs the code of one context, and keeps its variables."""
from __future__ import annotations

import __future__
import ast
import builtins
import contextlib
import importlib
import inspect
import io
import linecache
import os
import signal
import sys
import traceback
from types import CodeType, ModuleType
from typing import Any, Callable, Iterator

import ecs_ipython
import ecs_shell
from ecs_channel import Channel
from ecs_display import Display
from ecs_events import MAX_BYTES, shorten

MAX_TRACEBACK = 64 << 10
PR_SET_PDEATHSIG = 1


class Python:
    def __init__(self, channel: Channel) -> None:
        module = sys.modules["__main__"] = ModuleType("__main__")  # pickle looks for the user's classes there
        self._variables = vars(module)
        self._display = Display(channel)
        self._loop: Any = None
        self._cells, self._flags = 0, ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
        if sys.hexversion >= 0x030e0000:  # only forked workers know the functions of cells
            with contextlib.suppress(ImportError, AttributeError):  # set_start_method would make the user's call fail
                contexts = importlib.import_module("multiprocessing.context")
                contexts._default_context._default_context = contexts.ForkContext()
        setattr(builtins, "display", self._display.show)
        sys.meta_path.insert(0, self._display)
        self._ipython = ecs_ipython.load(module, self._display)
        # The user's modules come after the standard ones, and before installed packages.
        sys.path.insert(next((i for i, path in enumerate(sys.path) if path.endswith("lib-dynload")), 0) + 1, "")

    def run(self, code: str) -> None:
        try:
            with ecs_ipython.events(self._ipython, code):
                parts = self._compile(code)
                if any(part.co_flags & inspect.CO_COROUTINE for part in parts):
                    value = self._await(self._evaluate(parts))
                else:
                    for part in parts:
                        value = eval(part, self._variables)
                if value is not None:
                    self._variables["_"] = value
                    self._display.show_main(value)
                self._display.show_figures()
        finally:
            self._display.close_figures()  # the next call must not draw into what a failed one has left

    def _compile(self, code: str) -> list[CodeType]:
        """Return the statements, and then the last expression if its value is to be shown."""
        self._cells += 1
        name = f"<cell {self._cells}>"
        tree = None
        with contextlib.suppress(SyntaxError):
            tree = ast.parse(code, name)
        if not tree:
            code = self._ipython.transform_cell(code) if self._ipython else ecs_shell.translate(code)
            tree = ast.parse(code, name)
        linecache.cache[name] = (len(code), None, [line + "\n" for line in code.split("\n")], name)
        parts = []
        if tree.body and isinstance(last := tree.body[-1], ast.Expr):
            rest = code.encode().splitlines()[(last.end_lineno or 0) - 1][last.end_col_offset:]
            if not rest.lstrip().startswith(b";"):
                tree.body.pop()
                parts.append(compile(ast.Expression(last.value), name, "eval", self._flags, dont_inherit=True))
        statements = compile(tree, name, "exec", self._flags, dont_inherit=True)
        self._flags |= statements.co_flags & __future__.annotations.compiler_flag
        return [statements, *parts]

    async def _evaluate(self, parts: list[CodeType]) -> Any:
        for part in parts:
            value = eval(part, self._variables)
            if part.co_flags & inspect.CO_COROUTINE:
                value = await value
        return value

    def _await(self, coroutine: Any) -> Any:
        """The loop runs only during such a call, so that other calls can use asyncio.run."""
        import asyncio
        if not self._loop or self._loop.is_closed():
            self._loop = asyncio.new_event_loop()
        asyncio.set_event_loop(self._loop)
        earlier = asyncio.all_tasks(self._loop)
        task: Any = None
        interrupted = False
        usual: Any = signal.getsignal(signal.SIGINT)

        def interrupt(number: int, frame: Any) -> None:
            """Raise only in the user's code, because an exception in the loop's own code can break the loop."""
            nonlocal interrupted
            interrupted = True
            self._loop.call_soon_threadsafe(lambda: task.cancel())
            in_asyncio = frame.f_globals.get("__package__") == "asyncio"
            if asyncio.current_task(self._loop) and not in_asyncio and callable(usual):
                usual(number, frame)

        signal.signal(signal.SIGINT, interrupt)
        try:
            task = self._loop.create_task(coroutine)
            return self._loop.run_until_complete(task)
        except asyncio.CancelledError:
            if interrupted:
                raise KeyboardInterrupt from None
            raise
        finally:
            # The tasks of a call that was cut short must not go on in a later one.
            cut_short = interrupted or not task.done()
            while cut_short and (left := asyncio.all_tasks(self._loop) - earlier):
                for each in left:
                    each.cancel()
                with contextlib.suppress(KeyboardInterrupt):  # tasks pass it on to those that await them
                    self._loop.run_until_complete(asyncio.wait(left))
            signal.signal(signal.SIGINT, usual)


@contextlib.contextmanager
def environment(added: dict[str, str]) -> Iterator[None]:
    before = {name: os.environ[name] for name in added if name in os.environ}
    try:
        os.environ.update(added)
        yield
    finally:
        for name in added:
            os.environ.pop(name, None)
        os.environ.update(before)


def describe(error: BaseException) -> list[str]:
    """Return the name, the value and the traceback, without the interpreter's own frames."""
    frames, value, text = error.__traceback__, "", ""
    while frames and not frames.tb_frame.f_code.co_filename.startswith("<cell "):
        frames = frames.tb_next
    with contextlib.suppress(Exception):  # the methods of an exception can fail too
        report = traceback.TracebackException(type(error), error, frames)
        report.stack[:] = [frame for frame in report.stack
                           if not frame.filename.startswith("<ecs_") and "/IPython/core/" not in frame.filename]
        text = "".join(report.format())
        value = str(error)
    return [type(error).__name__[:200], shorten(value, MAX_BYTES - 2 * MAX_TRACEBACK), shorten(text, MAX_TRACEBACK)]


class LastingBuffer(io.BufferedWriter):
    """Stays open when the code drops a TextIOWrapper that it has put around it."""

    def close(self) -> None:
        self.flush()


def open_stream(number: int) -> io.TextIOWrapper:
    file = io.FileIO(number, "w" if number else "r", closefd=False)
    buffer: Any = LastingBuffer(file) if number else io.BufferedReader(file)
    stream = io.TextIOWrapper(buffer, "utf-8", "backslashreplace", line_buffering=True)
    setattr(stream, "mode", file.mode[0])  # as open does
    return stream


def reopen_streams() -> None:
    """Replace the standard streams that an earlier call has closed, as exit() does."""
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        try:
            closed = getattr(getattr(sys, name, None), "closed", False)
        except ValueError:  # its buffer was detached
            closed = True
        if closed:
            with contextlib.suppress(OSError):  # the descriptor was closed too
                setattr(sys, name, open_stream(number))


def prepare_process() -> list[Callable[[], object]]:
    """Set up the standard streams, and return the functions that flush them."""
    sys.argv = [""]
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    sys.stdout, sys.stderr = open_stream(1), open_stream(2)
    flushes: list[Callable[[], object]] = [lambda: sys.stdout.flush(), lambda: sys.stderr.flush()]
    flushes += [sys.stdout.flush, sys.stderr.flush]  # the code may replace the streams, or wrap them
    with contextlib.suppress(ImportError, OSError, AttributeError):  # some builds of Python cannot call C
        import ctypes
        libc = ctypes.CDLL(None)
        flushes.append(lambda: libc.fflush(None))
        libc.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)  # without the server, nothing could interrupt the code
    return flushes


def main(setup: dict[str, Any]) -> None:
    flushes = prepare_process()
    channel = Channel(setup["channel"])
    run = ecs_shell.run_script if setup["language"] == "bash" else Python(channel).run
    for count, request in enumerate(channel.requests(), 1):
        failure = None
        try:
            reopen_streams()
            with environment(request.get("env", {})):
                try:
                    channel.armed = True
                    channel.send("begun", str(count))
                    run(request.get("code", ""))
                finally:
                    channel.armed = False
        except BaseException as error:
            failure = describe(error)
        for flush in flushes:
            with contextlib.suppress(Exception):  # the code may have closed or replaced the stream
                flush()
        if failure:
            channel.send("error", *failure)
    os._exit(0)  # the user's threads must not keep the process alive
