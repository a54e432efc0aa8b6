"""The start command of a template, which each new container of a sandbox runs."""

from __future__ import annotations

from ._command import Command
from ._errors import NotFound, WaitTimeout
from ._result import last_lines, printable
from ._transport import Transport

_NAME = "ecs-on-start"
_READY_WITHIN = 60.0  # longer than the ready command of a template may take


def start_failure(transport: Transport, task: str, image: str) -> str:
    """Wait for the start command in a running sandbox, and return why the command has failed, or an empty string."""
    if not image.startswith("ecs.internal/"):
        return ""
    try:
        result = Command(transport, task, _NAME).wait(_READY_WITHIN)
    except NotFound:  # most images have no such command
        return ""
    except WaitTimeout:
        return "its ready command has not succeeded in time"
    if result.ok:
        return ""
    return printable([f"it has ended with the exit code {result.exit_code}", *last_lines(result._kept["stdout"])])
