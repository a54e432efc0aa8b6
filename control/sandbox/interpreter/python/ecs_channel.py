"""A kernel's connection to the server, and its interruption."""
from __future__ import annotations

import json
import os
import signal
import socket
import threading
from typing import Any, Iterator

from ecs_events import encode


class Channel:
    """SIGINT raises KeyboardInterrupt only while `armed` is set, and never in the middle of an event."""

    def __init__(self, descriptor: int) -> None:
        self.armed = self.forked = False
        self._sending = self._postponed = False
        self._lock = threading.RLock()
        self._socket = socket.socket(fileno=descriptor)
        self._socket.set_inheritable(False)
        os.register_at_fork(after_in_child=self._leave)

    def requests(self) -> Iterator[dict[str, Any]]:
        lines = self._socket.makefile("rb")
        while not self.forked:
            signal.signal(signal.SIGINT, self._interrupt)  # the code may have replaced the handler
            self.send("idle")
            if not (line := lines.readline()):
                return
            yield json.loads(line)

    def send(self, kind: str, *fields: str) -> None:
        if self.forked:
            return
        event = encode(kind, *fields)
        with self._lock:
            self._sending = threading.current_thread() is threading.main_thread()
            try:
                self._socket.sendall(event)
            finally:
                self._sending = False
            if self._postponed:
                self._postponed = False
                raise KeyboardInterrupt

    def _interrupt(self, *_: object) -> None:
        self._postponed = self.armed and self._sending
        if self.armed and not self._sending:
            raise KeyboardInterrupt

    def _leave(self) -> None:
        """Close the copy of a forked child, which would hide the kernel's end from the server."""
        if not self.forked:
            self.forked = True
            os.close(self._socket.detach())
