"""Run commands in fresh containers on an ECS cluster.

    import ecs

    client = ecs.Client()
    print(client.run("python:3.13", ["python", "-c", "print(1)"]).text)
    for result in client.map("my/crawler:3", ["crawl"], urls, network="egress"):
        print(result.exit_code, result.stdout)

The manual is docs/python.md in the repository of ECS.
"""

from ._batch import Batch, BatchStatus
from ._client import Client
from ._errors import (
    APIError,
    ConfigError,
    Conflict,
    Error,
    FilesIncomplete,
    Forbidden,
    InvalidRequest,
    NotFound,
    OutputIncomplete,
    OutputLost,
    OutputTruncated,
    RateLimited,
    TaskFailed,
    Unauthorized,
    Unavailable,
    Unreachable,
    WaitTimeout,
)
from ._items import Input, Item
from ._options import RegistryAuth, Retry, TaskOptions, Webhook
from ._result import Result
from ._task import Chunk, Task

__all__ = [
    "APIError",
    "Batch",
    "BatchStatus",
    "Chunk",
    "Client",
    "ConfigError",
    "Conflict",
    "Error",
    "FilesIncomplete",
    "Forbidden",
    "Input",
    "InvalidRequest",
    "Item",
    "NotFound",
    "OutputIncomplete",
    "OutputLost",
    "OutputTruncated",
    "RateLimited",
    "RegistryAuth",
    "Result",
    "Retry",
    "Task",
    "TaskFailed",
    "TaskOptions",
    "Unauthorized",
    "Unavailable",
    "Unreachable",
    "WaitTimeout",
    "Webhook",
]

# Tracebacks should name the classes as programs import them.
for _name in __all__:
    if isinstance(globals()[_name], type):
        globals()[_name].__module__ = __name__
