"""Cancels a task or a batch whose caller has stopped waiting for it."""

from __future__ import annotations

import contextlib
import os
import warnings
from collections.abc import Iterator
from typing import Protocol

from . import _interrupt
from ._endpoint import Request
from ._errors import Error, InvalidRequest, Paused, advise, is_outage
from ._transport import Transport

_CANCEL_WITHIN = 5.0


class Work(Protocol):
    """A task or a batch."""

    id: str
    _kind: str
    _path: str
    _transport: Transport
    _missing_files_key: str | None  # the idempotency key of its submission, while that may have to send files


@contextlib.contextmanager
def owning(work: Work, keep: bool) -> Iterator[None]:
    """Cancel the work if the block is left by an error, but not because of an outage of the cluster or a pause."""
    owner = os.getpid()  # a forked child leaves the block too when it exits
    try:
        yield
    except BaseException as error:
        if isinstance(error, Error) and is_outage(error):
            _goes_on(work, error)
        elif not keep and not isinstance(error, Paused) and os.getpid() == owner:
            abandon(work)
        raise


def abandon(work: Work) -> None:
    """Cancel the work quickly, or warn that it may continue."""
    request = Request("POST", work._path + "/cancel", timeout=_CANCEL_WITHIN)
    try:
        with _interrupt.within(None):
            work._transport.call(request, patience=_CANCEL_WITHIN)
    except Error as why:
        warnings.warn(f"the {work._kind} {work.id} may continue, because it could not be cancelled: {why}")


def clean_up(task: Work, keep_resumed: bool) -> bool:
    """Kill a sandbox unless it is paused, and return whether it was kept. `keep_resumed` also keeps a resumed one."""
    call, path = task._transport.call, task._path
    keep = "resumed" if keep_resumed else "paused"
    try:
        record = call(Request("POST", path + "/cancel", {"grace": "0s", "keep": keep}))
    except InvalidRequest:  # a control node of release 1.5.0 does not know the parameter
        record = call(Request("GET", path))
        if not record.get("paused"):
            record = call(Request("POST", path + "/cancel", {"grace": "0s"}))
    return record["state"] != "finished" and not record.get("stopping")


def _goes_on(work: Work, error: Error) -> None:
    """Make an error say how to return to the work that it has interrupted."""
    kind = work._kind
    setattr(error, kind, work.id)
    # Only a repeated call has the files, and not a task or batch that is found by its id.
    if key := work._missing_files_key:
        error.idempotency_key = key
        advise(error, f"the {kind} {work.id} was not cancelled, but may still need its files, "
                      f"so repeat the call with idempotency_key={key!r}")
    else:
        advise(error, f"the {kind} was not cancelled, and client.{kind}({work.id!r}) finds it again")
