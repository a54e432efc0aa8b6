"""Sends a large input to a command while its caller reads the output."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

from . import _interrupt
from ._command import Command
from ._errors import APIError, Error, advise, is_outage

_MOST_HELD_BYTES = 256 << 10  # with more, a control node responds to a start only when the command has read them
_PIECE_BYTES = 1 << 20
_NEEDS_NO_MORE = ("input_closed", "not_found", "not_running", "paused", "restarted")


def large_input(stdin: object) -> bytes | None:
    """Return the option `stdin` as bytes if it is too large to be sent with the start of a command that is followed.

    Such a command stops reading while its output is unread, so the start would never get its response.
    """
    data = stdin.encode() if isinstance(stdin, str) else stdin
    if not isinstance(data, (bytes, bytearray, memoryview)):
        return None
    data = bytes(data)
    return data if len(data) > _MOST_HELD_BYTES else None


@contextlib.contextmanager
def feeding(command: Command, data: bytes | None) -> Iterator[None]:
    """Send `data` to a command during the block, and then close the command's input. With None, do nothing.

    If the input is refused, the command is killed, because it would wait for the rest. The block then ends in an error.
    """
    if data is None:
        yield
        return
    scope = _interrupt.Scope()
    failures: list[Error] = []

    def feed(content: bytes) -> None:
        with _interrupt.within(scope), contextlib.suppress(_interrupt.Interrupted):
            try:
                _send(command, content)
            except Error as error:
                advise(error, "the command did not get all of its input, so it was killed")
                failures.append(error)
                command._abandon()

    thread = threading.Thread(target=feed, args=(data,), name="ecs-input", daemon=True)
    thread.start()
    try:
        yield
    finally:
        scope.interrupt(force=True)
        thread.join()
    if failures:
        raise failures[0]


def _send(command: Command, data: bytes) -> None:
    """Send all input. A request times out while the command does not read, so only the reader gives up in an outage."""
    sent = 0
    while sent < len(data):
        piece = data[sent:sent + _PIECE_BYTES]
        is_last = sent + len(piece) == len(data)
        try:
            command._input({"offset": str(sent), "close": "true" if is_last else "false"}, piece)
            sent += len(piece)
        except Error as error:
            code = error.code if isinstance(error, APIError) else ""
            if code in _NEEDS_NO_MORE:
                return
            if not is_outage(error) and code != "too_many":  # too_many: a request that has timed out is still served
                raise
            _interrupt.sleep(1.0)
