"""The process that runs the code of one context, and keeps its variables."""
from __future__ import annotations

import ast
import builtins
import contextlib
import inspect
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
        self._cells = 0
        setattr(builtins, "display", self._display.show)
        sys.meta_path.insert(0, self._display)
        self._ipython = ecs_ipython.load(module, self._display)
        # The user's modules come after the standard ones, and before installed packages.
        sys.path.insert(next((i for i, path in enumerate(sys.path) if path.endswith("lib-dynload")), 0) + 1, "")

    def run(self, code: str) -> None:
        try:
            value = None
            for part in self._compile(code):
                value = eval(part, self._variables)
                if part.co_flags & inspect.CO_COROUTINE:
                    value = self._await(value)
            if value is not None:
                self._variables["_"] = value
                self._display.show_main(value)
            self._display.show_figures()
        finally:
            self._display.close_figures()  # the next call must not draw into what a failed one has left

    def _compile(self, code: str) -> list[CodeType]:
        """Return the statements, and then the last expression if its value is to be shown."""
        self._cells += 1
        name, flags = f"<cell {self._cells}>", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
        tree = None
        with contextlib.suppress(SyntaxError):
            tree = ast.parse(code, name)
        if not tree:
            code = self._ipython.transform_cell(code) if self._ipython else ecs_shell.translate(code)
            tree = ast.parse(code, name)
        linecache.cache[name] = (len(code), None, [line + "\n" for line in code.split("\n")], name)
        parts = []
        if tree.body and isinstance(last := tree.body[-1], ast.Expr) and not code.rstrip().endswith(";"):
            tree.body.pop()
            parts.append(compile(ast.Expression(last.value), name, "eval", flags, dont_inherit=True))
        return [compile(tree, name, "exec", flags, dont_inherit=True), *parts]

    def _await(self, coroutine: Any) -> Any:
        """The loop runs only during such a call, so that other calls can use asyncio.run."""
        import asyncio
        self._loop = self._loop or asyncio.new_event_loop()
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
            if task.cancel():  # another task has raised the interruption, and this one must not go on in a later call
                self._loop.run_until_complete(asyncio.wait([task]))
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
        report.stack[:] = [frame for frame in report.stack if not frame.filename.startswith("<ecs_")]
        text = "".join(report.format())
        value = str(error)
    return [type(error).__name__[:200], shorten(value, MAX_BYTES - 2 * MAX_TRACEBACK), shorten(text, MAX_TRACEBACK)]


def prepare_process() -> list[Callable[[], object]]:
    """Set up the standard streams, and return the functions that flush them."""
    sys.argv = [""]
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), 0)
    sys.stdout, sys.stderr = (open(n, "w", 1, "utf-8", "backslashreplace", closefd=False) for n in (1, 2))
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
