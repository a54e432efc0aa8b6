"""The start command of a template, which each new container of a sandbox runs."""

from __future__ import annotations

from typing import Any

from ._command import Command
from ._errors import NotFound, WaitTimeout
from ._result import last_lines, printable
from ._transport import Transport

_NAME = "ecs-on-start"
_READY_WITHIN = 60.0  # longer than the ready command of a template may take


def start_failure(transport: Transport, task: str, before: dict[str, Any]) -> str:
    """Wait for the start command after a resume, and return why the command has failed, or an empty string.

    `before` is the task as it was before the resume. A failure that came before the resume does not count, because the
    caller may be repairing the sandbox.
    """
    if not before.get("spec", {}).get("image", "").startswith("ecs.internal/"):
        return ""
    command = Command(transport, task, _NAME)
    try:
        if before["state"] == "running" and command.status()["state"] == "finished":
            return ""
        result = command.wait(_READY_WITHIN)
    except NotFound:  # most images have no such command
        return ""
    except WaitTimeout:
        return "its ready command has not succeeded in time"
    if result.ok:
        return ""
    return printable([f"it has ended with the exit code {result.exit_code}", *last_lines(result._kept["stdout"])])
