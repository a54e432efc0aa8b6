"""Run commands in fresh containers on an ECS cluster.

    import ecs

    client = ecs.Client()
    print(client.run("python:3.13", ["python", "-c", "print(1)"]).text)
    for result in client.map("my/crawler:3", ["crawl"], urls, network="egress"):
        print(result.exit_code, result.stdout)
    with client.sandbox("python:3.13") as box:
        box.write_file("/tmp/a.py", "print(2)")
        print(box.run("python /tmp/a.py").text)

The guide is docs/clients/python.md in the repository of ECS. The public docstrings are Markdown, from which
`make reference` writes docs/reference/python.md.
"""

from ._async import AsyncBatch, AsyncClient, AsyncCommand, AsyncResult, AsyncSandbox, AsyncSchedule, AsyncTask
from ._batch import Batch, BatchStatus
from ._client import Client
from ._code import CodeError, CodeOutput, CodeResult
from ._command import Command, CommandOptions, CommandResult
from ._errors import (
    APIError,
    CodeFailed,
    CommandFailed,
    ConfigError,
    Conflict,
    Error,
    FilesIncomplete,
    Forbidden,
    InvalidRequest,
    NotFound,
    NotRunning,
    OutputIncomplete,
    OutputLost,
    OutputTruncated,
    Paused,
    RateLimited,
    Restarted,
    RolledBack,
    TaskFailed,
    Unauthorized,
    Unavailable,
    Uncertain,
    Unreachable,
    WaitTimeout,
)
from ._failures import FailureGroup
from ._identity import Identity, SigningKey
from ._images import StoredImage
from ._items import Input, Item
from ._login import login
from ._network import Network, RefusedHost
from ._options import BatchOptions, RegistryAuth, Retry, RetryOptions, TaskOptions, Webhook
from ._result import Result
from ._sandbox import FileEntry, Pause, Process, Sandbox
from ._schedule import Schedule, ScheduleStatus
from ._stored_secrets import Secret
from ._table import read_table
from ._task import Chunk, Task
from ._template import PlannedItem

__all__ = [
    "APIError",
    "AsyncBatch",
    "AsyncClient",
    "AsyncCommand",
    "AsyncResult",
    "AsyncSandbox",
    "AsyncSchedule",
    "AsyncTask",
    "Batch",
    "BatchOptions",
    "BatchStatus",
    "Chunk",
    "Client",
    "CodeError",
    "CodeFailed",
    "CodeOutput",
    "CodeResult",
    "Command",
    "CommandFailed",
    "CommandOptions",
    "CommandResult",
    "ConfigError",
    "Conflict",
    "Error",
    "FailureGroup",
    "FileEntry",
    "FilesIncomplete",
    "Forbidden",
    "Identity",
    "Input",
    "InvalidRequest",
    "Item",
    "Network",
    "NotFound",
    "NotRunning",
    "OutputIncomplete",
    "OutputLost",
    "OutputTruncated",
    "Pause",
    "Paused",
    "PlannedItem",
    "Process",
    "RateLimited",
    "RefusedHost",
    "RegistryAuth",
    "Restarted",
    "RolledBack",
    "Result",
    "Retry",
    "RetryOptions",
    "Sandbox",
    "Schedule",
    "ScheduleStatus",
    "Secret",
    "SigningKey",
    "StoredImage",
    "Task",
    "TaskFailed",
    "TaskOptions",
    "Unauthorized",
    "Unavailable",
    "Uncertain",
    "Unreachable",
    "WaitTimeout",
    "Webhook",
    "login",
    "read_table",
]

# Tracebacks should name the classes as programs import them.
for _name in __all__:
    if isinstance(globals()[_name], type):
        globals()[_name].__module__ = __name__
