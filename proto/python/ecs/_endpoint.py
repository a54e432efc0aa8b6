"""Single HTTP requests to one control node. It uses http.client, which follows no redirects."""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import functools
import http.client
import io
import ipaddress
import logging
import os
import selectors
import socket
import ssl
import threading
import time
import urllib.parse
import urllib.request
import weakref
from collections.abc import Iterator, Mapping
from typing import IO, Any

from . import _errors, _interrupt, _proxy
from ._doubt import Doubt

BROKEN = (OSError, http.client.HTTPException)
"""The errors of a connection that can't be made, or that breaks."""

NEVER = float("inf")

LATE = 2.0
"""How many seconds after the deadline of a request its response may arrive."""

_CONNECT_WITHIN = 5.0
_CONTINUE_WITHIN = 60.0  # a control node waits for up to 50 s until a task is ready for its files
_MOST_IDLE = 32
_BLOCK = 256 << 10


@dataclasses.dataclass(frozen=True)
class Request:
    """A request that can be sent any number of times, unless its `doubt` forbids that.

    `timeout` is how long the node may be silent. `deadline` is the monotonic time at which its caller stops waiting.
    """

    method: str
    path: str
    query: Mapping[str, str] = dataclasses.field(default_factory=dict)
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    body: bytes | IO[bytes] | None = dataclasses.field(default=None, repr=False)
    timeout: float = 30.0
    deadline: float = NEVER
    doubt: Doubt | None = None  # set if it matters whether an earlier try has arrived

    def limit(self, seconds: float) -> float:
        """Shorten the timeout of a socket to the time that is left."""
        return max(0.001, min(seconds, self.deadline + LATE - time.monotonic()))


def basic(user: str, password: str) -> str:
    """Return the value of a header for HTTP Basic authentication."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


@functools.lru_cache(maxsize=1000)
def warn_once(text: str) -> None:
    """Log a warning about a sandbox's failing saves, unless the same text has been logged before."""
    # Unlike warnings.warn, this can't become an exception that hides the result of a command.
    logging.getLogger("ecs").warning("%s", text)


class Endpoint:
    """A control node, with the idle connections to it. Threads may share it."""

    def __init__(self, url: str, authorization: str, tls: ssl.SSLContext | None) -> None:
        self.url = url
        self._parts = urllib.parse.urlsplit(url)
        self._tls = tls if self._parts.scheme == "https" else None
        self._proxy = _proxy_for(self._parts)
        self._headers = {"Authorization": authorization, "User-Agent": "ecs-python"}
        self._prefix = self._parts.path
        if self._proxy and not self._tls:
            self._prefix = url
            self._headers.update(_proxy_headers(self._proxy))
        self._lock = threading.Lock()
        self._idle: list[http.client.HTTPConnection] = []
        self._process = os.getpid()
        weakref.finalize(self, _close_all, self._idle)

    def close(self) -> None:
        """Close the idle connections."""
        self._notice_fork()
        with self._lock:
            _close_all(self._idle)

    @contextlib.contextmanager
    def open(self, request: Request) -> Iterator[http.client.HTTPResponse]:
        """Send a request and provide its successful response. Raise an APIError or one of BROKEN otherwise."""
        _interrupt.check()
        watch = contextlib.ExitStack()
        connection, response = self._send(request, watch)
        reusable = False
        try:
            if response.status >= 300:
                retry_after, body = response.getheader("Retry-After", ""), response.read(1 << 20)
                error = _errors.from_answer(response.status, response.reason, retry_after, body, _proxy.blame(response))
                if request.doubt and not response.getheader("Location"):  # which names a command that has started
                    request.doubt.answered(error)
                raise error
            if warning := response.getheader("X-ECS-Warning"):
                warn_once(warning)
            yield response
            _interrupt.check()  # the end of the response may be only that of its connection
            reusable = response.isclosed() and not response.will_close and not response.length
        finally:
            watch.close()
            response.close()
            self._notice_fork()
            with self._lock:
                if reusable and len(self._idle) < _MOST_IDLE:
                    self._idle.append(connection)
                else:
                    connection.close()

    def _notice_fork(self) -> None:
        """After a fork, the connections are those of the parent, and one of its threads may have held the lock."""
        if self._process != os.getpid():
            self._lock = threading.Lock()
            with contextlib.suppress(IndexError):  # another thread is doing the same
                _close_all(self._idle)
            self._process = os.getpid()

    def _send(
        self, request: Request, watch: contextlib.ExitStack
    ) -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
        """Return the beginning of the response. An interruption breaks its connection until `watch` is closed."""
        self._notice_fork()
        with self._lock:
            idle = self._idle.pop() if self._idle else None
        if idle and request.doubt and _is_readable(idle.sock):
            idle.close()  # The node has closed it, and a try on it would count as one that may have arrived.
        elif idle:
            try:
                return idle, self._exchange(idle, request, watch)
            except (ConnectionError, ssl.SSLError) as error:
                _interrupt.check()  # Otherwise the node has closed the connection while it was idle.
                if request.doubt:
                    request.doubt.failed(error)
        connection = self._connect(request.limit(_CONNECT_WITHIN))
        return connection, self._exchange(connection, request, watch)

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        host, port = self._parts.hostname or "", self._parts.port or (443 if self._tls else 80)
        address = (self._proxy.hostname or "", self._proxy.port or 80) if self._proxy else (host, port)
        connection: http.client.HTTPConnection
        if self._tls:
            connection = http.client.HTTPSConnection(*address, timeout=timeout, context=self._tls)
            if self._proxy:
                connection.set_tunnel(host, port, _proxy_headers(self._proxy))
        else:
            connection = http.client.HTTPConnection(*address, timeout=timeout)
        try:
            connection.connect()
            _notice_vanished_peer(connection.sock)
        except BaseException:
            connection.close()
            raise
        return connection

    def _exchange(
        self, connection: http.client.HTTPConnection, request: Request, watch: contextlib.ExitStack
    ) -> http.client.HTTPResponse:
        target = self._prefix + request.path + ("?" + urllib.parse.urlencode(request.query) if request.query else "")
        headers = {**self._headers, **request.headers, **(request.doubt.sending() if request.doubt else {})}
        try:
            watch.enter_context(_interrupt.watching(connection.sock))
            connection.sock.settimeout(request.limit(request.timeout))
            if request.body is None or isinstance(request.body, bytes):
                _interrupt.completing_request()
                connection.request(request.method, target, request.body, headers)
                return connection.getresponse()
            headers.update({"Content-Length": str(request.body.seek(0, os.SEEK_END)), "Expect": "100-continue"})
            connection.request(request.method, target, None, headers)
            return _upload(connection.sock, request.body, request)
        except BaseException:
            watch.close()
            connection.close()
            raise


def _is_readable(sock: socket.socket) -> bool:
    with selectors.DefaultSelector() as selector:
        selector.register(sock, selectors.EVENT_READ)
        return bool(selector.select(0))


def _upload(sock: socket.socket, body: IO[bytes], request: Request) -> http.client.HTTPResponse:
    """Send a large body once the node asks for it, which http.client can't wait for, and return the response."""
    start = b""
    sock.settimeout(request.limit(_CONTINUE_WITHIN))
    with contextlib.suppress(socket.timeout):  # some proxies never ask
        while len(start) < len(b"HTTP/1.1 100"):
            received = sock.recv(4096)
            if not received:
                raise ConnectionResetError("the connection was closed without a response")
            start += received
    if not start and time.monotonic() >= request.deadline:
        raise socket.timeout("timed out")
    sock.settimeout(request.timeout)  # ignores the deadline, or short waits would begin the upload again and again
    if not start or start[9:12] == b"100":
        size = body.seek(0, os.SEEK_END)
        body.seek(0)
        with contextlib.suppress(ConnectionError, ssl.SSLError):  # an early response may say why sending failed
            while block := body.read(_BLOCK):
                if body.tell() == size:
                    _interrupt.completing_request()
                sock.sendall(block)
    answer: Any = _Answer(start, sock)
    response = http.client.HTTPResponse(answer)
    response.begin()  # skips "100 Continue"
    response.will_close = True  # the connection does not know that its request is over
    return response


class _Answer(io.RawIOBase):
    """A socket from which the beginning of a response has been read already."""

    def __init__(self, start: bytes, sock: socket.socket) -> None:
        self._start = io.BytesIO(start)
        self._sock = sock

    def makefile(self, mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._start.readinto(buffer) or self._sock.recv_into(buffer)


def _notice_vanished_peer(sock: socket.socket) -> None:
    """Make a wait for a machine that has vanished end after 20 s, as far as the system allows."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    probes = {"TCP_KEEPIDLE": 5, "TCP_KEEPALIVE": 5, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}
    # The kernel sends no probes while sent data is unconfirmed, so that time needs a limit of its own.
    for name, value in {**probes, "TCP_USER_TIMEOUT": 20_000}.items():
        with contextlib.suppress(AttributeError, OSError):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def _proxy_for(url: urllib.parse.SplitResult) -> urllib.parse.SplitResult | None:
    """Return the proxy that HTTPS_PROXY, HTTP_PROXY and NO_PROXY choose. This machine is reached without one."""
    try:
        local = ipaddress.ip_address(url.hostname or "").is_loopback
    except ValueError:
        local = url.hostname == "localhost"
    proxy = None if local else urllib.request.getproxies().get(url.scheme)
    if not proxy or urllib.request.proxy_bypass(url.netloc):
        return None
    parts = urllib.parse.urlsplit(proxy if "://" in proxy else "http://" + proxy)
    if parts.scheme != "http":
        raise _errors.ConfigError(
            f"the proxy for {url.geturl()} is not an http:// proxy: use one, or add the host to NO_PROXY"
        )
    return parts


def _proxy_headers(proxy: urllib.parse.SplitResult) -> dict[str, str]:
    if proxy.username is None:
        return {}
    unquote = urllib.parse.unquote
    return {"Proxy-Authorization": basic(unquote(proxy.username), unquote(proxy.password or ""))}


def _close_all(connections: list[http.client.HTTPConnection]) -> None:
    while connections:
        connections.pop().close()
