"""The iterator of `Client.map`, which owns its batch."""

from __future__ import annotations

import contextlib
from collections.abc import Generator

from ._batch import Batch
from ._errors import Error, advise
from ._folders import Folders
from ._owning import owning
from ._result import Result


def owned_results(
    batch: Batch | None, items: int, ordered: bool, folders: Folders, keep: bool
) -> Generator[Result, None, None]:
    """Yield the results of `map`, and cancel the batch if the loop over them is left early."""
    if batch is None:
        return
    id, last, outage = batch.id, None, False

    def on_outage(error: Error) -> None:
        nonlocal outage
        outage = True
        advise(error, f"this does not cancel the batch, and client.batch({id!r}) finds it again")

    with owning(batch, keep), contextlib.closing(batch._results(ordered, folders)) as results:
        for count, result in enumerate(results, 1):
            if count == items:
                last = result
                break
            result._on_outage, outage = on_outage, False
            try:
                yield result
            except GeneratorExit:  # looks the same after `break` and after an error in the body of the loop
                if outage:
                    return
                raise
    # zip never asks for more after the last result. That is no reason to cancel, and a later error would be lost.
    folders.check(id)
    if last is not None:
        yield last
