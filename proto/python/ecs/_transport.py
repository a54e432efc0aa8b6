"""Repeats requests, through any control node, until one gets a response."""

from __future__ import annotations

import dataclasses
import http.client
import json
import os
import random
import socket
import ssl
import time
import urllib.parse
import uuid
import weakref
from collections.abc import Callable
from typing import IO, Any, TypeVar

from . import _interrupt
from ._config import Access, find_again, trusting
from ._endpoint import BROKEN, NEVER, Endpoint, Request, basic
from ._errors import APIError, Error, RateLimited, Unavailable, Unreachable, WaitTimeout, advise, is_outage

T = TypeVar("T")

HOLD = 20.0
"""How many seconds a control node is asked to delay a response. It is short enough for common proxies."""

_jitter = random.SystemRandom()  # leaves the sequence of a program that has seeded `random` alone
_with_secret: weakref.WeakValueDictionary[int, Transport] = weakref.WeakValueDictionary()


def path(kind: str, id: str, rest: str = "") -> str:
    """Return the path of a task or a batch."""
    if not id.strip("."):
        raise ValueError(f"{id!r} is not an id")
    return f"/v2/{kind}/{urllib.parse.quote(id, safe='')}{rest}"


def key_header(idempotency_key: str | None) -> dict[str, str]:
    """Return the header that makes a request safe to repeat, with a new key if the caller has none."""
    key = uuid.uuid4().hex if idempotency_key is None else idempotency_key
    if not key or not key.isascii() or not key.isprintable():
        raise ValueError("an idempotency key must consist of printable ASCII characters, and must not be empty")
    return {"Idempotency-Key": key}


def backoff(failures: int) -> float:
    """Return a pause that grows from 0.1 s to 2 s, and differs between clients that have lost the same node."""
    return min(0.1 * (1 << min(failures, 10)), 2.0) * _jitter.uniform(0.5, 1.0)


class Transport:
    """The control nodes of one cluster. Threads may share it.

    A pickle of it has no secret. The process that loads it looks for its own when it makes the first request.
    """

    def __init__(self, access: Access, patience: float) -> None:
        self.patience = patience
        self.downloaded: set[str] = set()  # the batches whose files were saved with the argument `download`
        self._access = access
        self._endpoints = _endpoints(access) if access.secret else []
        self._last = 0  # the endpoint that has responded last
        if access.secret:
            _with_secret[id(self)] = self

    def __reduce__(self) -> tuple[Any, ...]:
        return Transport, (dataclasses.replace(self._access, secret=""), self.patience)

    @property
    def endpoints(self) -> list[Endpoint]:
        """The control nodes. Raises ConfigError if this came from a pickle, and the process lacks the secret."""
        if not self._endpoints:
            others = (reference() for reference in _with_secret.valuerefs())
            same = next((other for other in others if other and other._access.serves(self._access)), None)
            self._endpoints = same.endpoints if same else _endpoints(find_again(os.environ, self._access))
        return self._endpoints

    def close(self) -> None:
        """Close the idle connections."""
        for endpoint in self._endpoints:
            endpoint.close()

    def elsewhere(self) -> None:
        """Make the next call begin with another control node."""
        self._last += 1

    def repeat(self, attempt: Callable[[Endpoint], T], patience: float | None = None, deadline: float = NEVER) -> T:
        """Call `attempt` with one endpoint after the other until it succeeds, or repeating can't help.

        The patience counts from the end of the first round in which all have failed, so that a long wait or
        upload takes none of it. If the deadline comes first, WaitTimeout is raised with the last failure.
        """
        give_up, rounds = None, 0
        while True:
            refusal: APIError | None = None
            broken: dict[str, Exception] = {}
            pause, first = backoff(rounds), self._last
            for step in range(len(self.endpoints)):
                number = (first + step) % len(self.endpoints)
                try:
                    answer = attempt(self.endpoints[number])
                except (RateLimited, Unavailable) as error:
                    refusal, pause = error, max(pause, error.retry_after)
                    if isinstance(error, RateLimited) or error.code == "queue_full":
                        _interrupt.request_refused()
                        break  # the limit applies at every node
                except BROKEN as error:
                    broken[self.endpoints[number].url] = error
                    if isinstance(error, socket.timeout) and time.monotonic() >= deadline:
                        self._last = number + 1  # or a frozen node would take all the time of the next call too
                        break
                else:
                    self._last = number
                    return answer
            _interrupt.check()
            now = time.monotonic()
            if give_up is None:
                give_up = now + (self.patience if patience is None else patience)
            untrusted = not refusal and all(isinstance(e, ssl.SSLCertVerificationError) for e in broken.values())
            failure = refusal or _unreachable(broken, untrusted)
            if untrusted or (now < deadline and now + pause > give_up):
                raise failure
            _interrupt.sleep(max(0.0, min(pause, deadline - now)))
            if now + pause >= deadline:
                raise WaitTimeout(str(failure))
            rounds += 1

    def call(self, request: Request, hold: float = 0.0, patience: float | None = None) -> dict[str, Any]:
        """Return the JSON response to a request. With `hold`, the node may wait that long for something to happen."""
        held = [dataclasses.replace(
            request, query={**request.query, "wait": f"{max(1, round(hold * 1000))}ms"}, timeout=request.timeout + hold,
        )] if hold > 0 else []

        def ask(endpoint: Endpoint) -> dict[str, Any]:
            # Only the first attempt waits, because a proxy may cut every response that takes long.
            with endpoint.open(held.pop() if held else request) as response:
                body = response.read()
            try:
                answer = json.loads(body)
            except ValueError:
                answer = None
            if not isinstance(answer, dict):
                raise http.client.HTTPException("the response is not a JSON object")
            return answer

        def attempt(endpoint: Endpoint) -> dict[str, Any]:
            try:
                return ask(endpoint)
            except (OSError, http.client.HTTPException, Unavailable) as error:
                if request.doubt:
                    _interrupt.check()  # which may be what has broken the connection
                    request.doubt.failed(error)
                raise

        return self.repeat(attempt, patience, request.deadline)

    def send(self, request: Request, patience: float | None = None) -> None:
        """Make a request whose response only says that it has succeeded."""

        def attempt(endpoint: Endpoint) -> None:
            with endpoint.open(request) as response:
                response.read()

        self.repeat(attempt, patience, request.deadline)

    def submit(self, request: Request) -> dict[str, Any]:
        """Return the task or batch that a request creates. If its fate is unknown, the error names its key."""
        try:
            with _interrupt.creating():
                return self.call(request)
        except Error as error:
            # Also a refusal may follow an attempt whose response was lost. Only no_room is definite,
            # because the cluster looks up the key before it checks for capacity.
            if is_outage(error) and not (isinstance(error, APIError) and error.code == "no_room"):
                key = error.idempotency_key = request.headers["Idempotency-Key"]
                advise(error, f"the request may have been accepted, so repeat the call with idempotency_key={key!r}")
            raise

    def wait(
        self, request: Request, what: str, hold: float = HOLD, look: Callable[[dict[str, Any]], None] = lambda _: None
    ) -> dict[str, Any]:
        """Return a task or a batch once it has finished, or raise WaitTimeout at the deadline of the request.

        `look` gets every response, and there is one at least every `hold` seconds.
        """
        while True:
            began = time.monotonic()
            try:
                record = self.call(request, hold=min(hold, request.deadline - began))
                look(record)
            except WaitTimeout as error:
                raise WaitTimeout(f"{what} is not known to have finished within the timeout: {error}") from None
            if record["state"] == "finished":
                return record
            if time.monotonic() >= request.deadline:
                raise WaitTimeout(f"{what} has not finished within the timeout, and continues")
            pace(began, request.deadline)


def _endpoints(access: Access) -> list[Endpoint]:
    tls = None
    if any(url.lower().startswith("https:") for url in access.endpoints):
        tls = trusting(access.ca_cert)
    return [Endpoint(url, basic(access.key, access.secret), tls) for url in access.endpoints]


def deadline_in(timeout: float | None) -> float:
    """Return the deadline for a timeout that begins now."""
    return NEVER if timeout is None else time.monotonic() + max(0.0, timeout)


def pace(began: float, deadline: float = NEVER) -> None:
    """Pause after a request that should have waited, but has come back at once with nothing new."""
    _interrupt.sleep(max(0.0, min(began + 0.5, deadline) - time.monotonic()))


def store(to: IO[bytes], block: bytes) -> None:
    """Write a part of a download."""
    try:
        to.write(block)
    except OSError as error:  # must not be taken for a broken connection
        raise Error(f"the download can't be stored in a temporary file: {error}") from error


def _unreachable(broken: dict[str, Exception], untrusted: bool) -> Unreachable:
    reasons = "; ".join(f"{url}: {str(error) or type(error).__name__}" for url, error in broken.items())
    if untrusted:
        return Unreachable(
            "no control node has a trusted certificate; if the cluster signs its own, "
            f"name its ca.crt in ECS_CA_CERT or with ca_cert ({reasons})"
        )
    return Unreachable(f"no control node responds ({reasons})")
