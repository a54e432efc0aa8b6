"""The answer to one request of a control node."""
from __future__ import annotations

import asyncio
import contextlib

from ecs_events import encode

GATHER_SECONDS = 0.01  # a short call is answered with one packet, because each packet passes three processes
GATHER_BYTES = 32 << 10
ALIVE_SECONDS = 15
HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


class Answer:
    """A stream of events. The future `abandoned` is done when the caller has disconnected."""

    def __init__(self, writer: asyncio.StreamWriter, abandoned: asyncio.Future[bytes]) -> None:
        self.abandoned = abandoned
        self._writer = writer
        self._head = HEAD
        self._gathered = bytearray()
        self._timer: asyncio.TimerHandle | None = None
        self._alive: asyncio.TimerHandle | None = None
        self._draining = asyncio.Lock()

    def send(self, kind: str, *fields: str) -> None:
        self.forward(encode(kind, *fields))

    def keep_alive(self) -> None:
        if not self._writer.is_closing():
            self.send("alive")
            self._alive = asyncio.get_running_loop().call_later(ALIVE_SECONDS, self.keep_alive)

    def fail(self, name: str, why: str) -> None:
        """Report an error that is no exception of the code."""
        self.send("error", name, why, f"{name}: {why}\n")

    def forward(self, event: bytes) -> None:
        self._gathered += event
        if len(self._gathered) >= GATHER_BYTES:
            self._flush()
        elif not self._timer:
            self._timer = asyncio.get_running_loop().call_later(GATHER_SECONDS, self._flush)

    async def drain(self) -> None:
        """Wait for a caller that reads slowly."""
        async with self._draining:
            with contextlib.suppress(OSError):
                await self._writer.drain()

    def end(self) -> None:
        if self._alive:
            self._alive.cancel()
        self._gathered += encode("end")
        self._flush(b"0\r\n\r\n")

    def _flush(self, tail: bytes = b"") -> None:
        if self._timer:
            self._timer.cancel()
        if not self._writer.is_closing():
            self._writer.write(b"%b%x\r\n%b\r\n%b" % (self._head, len(self._gathered), self._gathered, tail))
        self._head, self._gathered, self._timer = b"", bytearray(), None
