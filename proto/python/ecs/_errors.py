"""The errors of the client, and how a response of the cluster becomes one."""

from __future__ import annotations

import email.utils
import json
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from ._code import CodeResult
    from ._command import CommandResult


class Error(Exception):
    """The base class of all errors of this package.

    If the error is about a task or a batch, the attribute `task` or `batch` has its id.

    A call with wrong arguments raises TypeError or ValueError instead, and an unreadable local file raises OSError.
    Arguments and variables must be valid Unicode, so a file name that is not UTF-8 raises ValueError.
    """

    task: str | None = None
    batch: str | None = None
    idempotency_key: str | None = None
    """If the cluster may have accepted the task or batch, the idempotency key with which to repeat the call."""


class ConfigError(Error):
    """The endpoint, the API key, the context or the CA certificate is missing or wrong."""


class Unreachable(Error):
    """No control node has responded within the time in the client's `patience`, or none has a trusted certificate."""


class Uncertain(Error):
    """The response to `Sandbox.run_code` was lost.

    The code may have run fully or partly, so the client has not sent it again.
    """


class WaitTimeout(Error, TimeoutError):
    """A call of `wait` has reached its `timeout`. The task, batch or command keeps running."""


class TaskFailed(Error):
    """`Result.check` has found that a task did not succeed, or a sandbox could not start."""

    result: Any
    """The `Result`, or the `AsyncResult` if the task belongs to an `AsyncClient`."""


class CommandFailed(Error):
    """`CommandResult.check` has found that a command did not succeed."""

    result: CommandResult


class CodeFailed(Error):
    """`CodeResult.check` has found that code has raised an exception."""

    result: CodeResult


class OutputIncomplete(Error):
    """A part of a task's output is missing.

    The attribute `data` has the beginning of the output, and `tail` has its end, if these parts are known.
    """

    result: Any = None
    """If `Client.run` raises this error because `on_output` has missed output, the result of the task."""

    def __init__(self, message: str, data: bytes = b"", tail: bytes = b"") -> None:
        super().__init__(message)
        self.data = data
        self.tail = tail


class OutputTruncated(OutputIncomplete):
    """The program wrote more than `max_output`, or a sandbox has kept only the last part of a command's output."""


class OutputLost(OutputIncomplete):
    """The output was deleted, was damaged, or was lost together with the node that had it."""


class FilesIncomplete(Error):
    """Some of the requested files of a task are not available. `problems` has one line for each problem."""

    def __init__(self, message: str, problems: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.problems = list(problems)


class APIError(Error):
    """The cluster has refused a request, or has failed to serve it."""

    status: int = 0
    """The HTTP status."""
    code: str = ""
    """The error code of the HTTP API, whose meaning never changes. The code is empty if the response came from a proxy.
    """
    detail: str = ""
    """The cluster's explanation."""
    errors: Sequence[dict[str, str]] = ()
    """Each mistake in the request, with its `pointer` or `parameter` and its `detail`."""
    cid: str = ""
    """The correlation id, with which an operator finds the request in the logs."""
    retry_after: float = 0.0
    """The number of seconds after which a repeated request may succeed."""


class InvalidRequest(APIError):
    """The request is wrong or too large, or no node could ever run the task (400, 413, 422)."""


class Unauthorized(APIError):
    """The API key or its secret is not valid (401)."""


class Forbidden(APIError):
    """The key's role or one of its quotas forbids the request (403)."""


class NotFound(APIError):
    """The task or batch does not exist, was deleted or belongs to another owner, or a path does not exist (404).

    If the `code` is "no_secret", a task names a stored secret that is missing, or that it cannot use.
    """


class Conflict(APIError):
    """The request conflicts with the current state, or with an earlier request (409).

    For example, the request reuses the idempotency key of a different request.
    """


class NotRunning(Conflict):
    """The sandbox has ended. The message says why, for example because of its deadline or the loss of its machine."""


class Paused(Conflict):
    """The sandbox is paused, or could not be resumed. Its files are saved, and `Sandbox.resume` starts it again."""


class Restarted(Conflict):
    """The sandbox was paused or moved during the call, so its processes have ended.

    The call may have partly taken effect.
    """


class RolledBack(Conflict):
    """A crash, a move or an automatic pause has ended the sandbox's processes, whose work may be incomplete.

    After a crash, all changes since the last save are lost too, and the message names the time of that save. Only the
    first call after the loss raises this error. That call has had no effect, and you can repeat it.
    """


class RateLimited(APIError):
    """The cluster has refused the request because of a rate limit or a quota (429).

    Before it raises this error, the client retries the request as far as the time in its `patience` allows.
    """


class Unavailable(APIError):
    """The cluster could not serve the request (502, 503, 504).

    Before it raises this error, the client retries the request as far as the time in its `patience` allows.
    """


_BY_STATUS: dict[int, type[APIError]] = {
    400: InvalidRequest,
    401: Unauthorized,
    403: Forbidden,
    404: NotFound,
    409: Conflict,
    413: InvalidRequest,
    422: InvalidRequest,
    429: RateLimited,
    502: Unavailable,
    503: Unavailable,
    504: Unavailable,
}
_BY_CODE: dict[str, type[APIError]] = {
    "not_running": NotRunning,
    "paused": Paused,
    "restarted": Restarted,
    "rolled_back": RolledBack,
}


def is_outage(error: BaseException) -> bool:
    """Report whether the cluster has failed to serve a request that may succeed later."""
    return isinstance(error, (Unreachable, RateLimited)) or isinstance(error, APIError) and error.status >= 500


def advise(error: Error, advice: str) -> None:
    """Add to the message of an error what its reader can do."""
    error.args = (f"{error}; {advice}",)


def from_answer(status: int, reason: str, retry_after: str, body: bytes, otherwise: str = "") -> APIError:
    """Return the error for a response. `otherwise` is the detail if the body is no problem document."""
    try:
        problem = json.loads(body)
    except ValueError:
        problem = None
    if not isinstance(problem, dict) or not isinstance(problem.get("code"), str):
        problem = {"detail": otherwise}
        if 300 <= status < 400:
            problem["detail"] = "the client follows no redirect, so give it the address of a control node itself"
    kind = _BY_CODE.get(problem.get("code", ""), _BY_STATUS.get(status, APIError))
    error = kind(_message(problem, f"HTTP status {status} {reason}".strip()))
    error.status = status
    error.code = problem.get("code", "")
    error.detail = problem.get("detail", "")
    error.errors = problem.get("errors", [])
    error.cid = problem.get("cid", "")
    error.task = problem.get("task")
    error.batch = problem.get("batch")
    error.retry_after = _seconds(retry_after)
    if error.code == "not_found" and str(error.detail).startswith("there is no such path"):
        advise(error, "unless the endpoint or a name is wrong, the cluster is too old for this call")
    if any(str(fault.get("detail")).startswith("is not a known member") for fault in error.errors):
        advise(error, "unless the name is wrong, the cluster is too old for this option")
    return error


def from_problem(problem: dict[str, Any]) -> APIError:
    """Return the error for a problem inside a response that has begun with success."""
    return from_answer(problem.get("status", 500), "", "", json.dumps(problem).encode())


def _message(problem: dict[str, Any], default_title: str) -> str:
    message = str(problem.get("title") or default_title)
    if problem.get("detail"):
        message += f": {problem['detail']}"
    for fault in problem.get("errors", ()):
        line = f"{fault.get('parameter') or fault.get('pointer', '')} {fault.get('detail', '')}".strip()
        if line not in message:
            message += f"; {line}"
    if problem.get("cid"):
        message += f" (cid {problem['cid']})"
    return message


def _seconds(retry_after: str) -> float:
    """Read a Retry-After header. The cluster sends seconds, but a proxy may send a date."""
    if retry_after.isdecimal():
        return float(retry_after)
    date = email.utils.parsedate_tz(retry_after)
    return max(0.0, email.utils.mktime_tz(date) - time.time()) if date else 0.0
