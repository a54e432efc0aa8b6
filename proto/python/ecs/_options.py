"""The keyword options of a task, and how they become the JSON of a request."""

from __future__ import annotations

import base64
import contextlib
import difflib
import json
import numbers
import os
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Literal, TypedDict, Union

from ._duration import duration

Duration = Union[float, str, timedelta]
"""A number of seconds, a timedelta, or a text such as "5m" or "7d"."""
Size = Union[int, str]
"""A number of bytes, or a text such as "64MiB"."""
LocalPath = Union[str, "os.PathLike[str]"]
"""A path on the machine that runs the client."""
Argument = Union[str, float, "os.PathLike[str]"]
"""One argument of a command. Numbers and paths become text."""
Files = Mapping[str, Union[bytes, LocalPath]]
"""Maps absolute paths in the container to local paths, or to content as bytes. A string is always a local path."""

MOST_REQUEST_BYTES = 256 << 10


class Webhook(TypedDict):
    """The URL that the cluster calls when a task or batch has finished, and the secret that signs the call."""

    url: str
    secret: str


class RegistryAuth(TypedDict):
    """The caller's credentials for the registry of the image."""

    username: str
    password: str


class Retry(TypedDict, total=False):
    """How many times a task is run again after a failure.

    `infrastructure` is the number of retries after a fault of the task's node, and `program` is the number of retries
    after the program has failed. `on_exit_codes` limits the retries of the program to those exit codes. `backoff` is
    the first delay before the program is run again.
    """

    infrastructure: int
    program: int
    on_exit_codes: Sequence[int]
    backoff: Duration


class TaskOptions(TypedDict, total=False):
    """The keyword options of `run`, `submit`, `map`, `submit_batch` and `sandbox`.

    The options have the same defaults and ranges as the fields of `TaskRequest` in the HTTP API.
    """

    env: Mapping[str, str]
    """Environment variables."""
    secret_env: Mapping[str, str]
    """Environment variables that are stored encrypted and never returned."""
    secrets: Sequence[str] | Mapping[str, str]
    """The secrets from `Client.set_secret` that the task gets. Pass a list of their names, or a dictionary from the
    name of a variable to the name of a secret. For a secret with hosts, the task also needs a network that reaches
    them.
    """
    identity: Sequence[str] | Mapping[str, str | None]
    """The OpenID Connect tokens that the task gets, each in the file `/.ecs/identity/NAME`. Pass a list such as
    `["google", "vault=https://vault.example.com"]`, or a dictionary from names to audiences. The names "google" and
    "aws" have a default audience, which None selects, and also set what the libraries of those clouds read.
    `Client.identity` describes the tokens.
    """
    stdin: str | bytes
    """The program's standard input. A request may have at most 256 KiB, so send larger input in `files`."""
    exec: bool
    """Whether the task accepts commands while its program runs. `Client.find_sandbox` gives access to such a task."""
    idle: bool
    """Whether the task is a sandbox, which accepts commands and has no program of its own."""
    on_deadline: Literal["end", "pause"]
    """Whether a sandbox ends or is paused at its deadline. By default it is paused, and its files stay for its
    `retention`. If the cluster can't save it, the client logs a warning at its start.
    """
    auto_resume: bool
    """Whether commands and file calls resume a paused sandbox instead of raising Paused."""
    save_every: Duration
    """How often the files of a running sandbox are saved. 0 turns these saves off. With `on_deadline="pause"`, the
    default is 5 minutes.
    """
    public_ports: Sequence[int] | Literal["all"]
    """The ports that everyone may reach without a secret link. This option needs `exec` or `idle`, and a cluster that
    allows public ports.
    """
    port_host: str
    """The Host header in requests to the task's HTTP servers, such as `localhost:${PORT}`. This option needs `exec` or
    `idle`.
    """
    files: Files
    """Files and directories to copy into the container. The client packs them in a temporary file. Links inside a
    directory are sent as links. A task can get up to 4 GiB. A batch can get up to 32 MiB after compression, or up to
    4 GiB if the cluster has an object store.
    """
    datasets: Sequence[str] | Mapping[str, str]
    """The read-only data sets of the nodes to mount in the container. Pass a list such as `["ref:/data"]`, or a
    dictionary from paths in the container to names, such as `{"/data": "ref"}`. The task runs on a node that has them.
    """
    outputs: Sequence[str]
    """The files and directories in the container to keep when the program has ended."""
    create_outputs: bool
    """Whether each missing path in `outputs` is created as a directory that belongs to the program's user."""
    entrypoint: Sequence[str]
    """Replaces the image's entry point."""
    workdir: str
    """Replaces the image's working directory."""
    user: str
    """Replaces the image's user."""
    pull: Literal["always", "missing", "never"]
    """When the node pulls the image."""
    registry_auth: RegistryAuth
    """The credentials for the image's registry."""
    cpu: float
    """How many cores the task reserves."""
    cpu_limit: float
    """How many cores the task may use."""
    gpus: int
    """How many whole GPUs the task has to itself. A task has none by default, and can have none with "gvisor"."""
    memory: Size
    """The memory limit, 256 MiB by default."""
    memory_reservation: Size
    """How much memory the task reserves, if the cluster allows overcommit."""
    allow_oom_kills: bool
    """Lets the task succeed if its program exits with 0 although another process was killed for memory."""
    shm: Size
    """The size of /dev/shm."""
    disk: Size
    """How much the program may write into the container's files."""
    pids: int
    """How many processes and threads the task may have."""
    ulimits: Sequence[str]
    """The limits of each process, such as "nofile=1024:2048"."""
    network: Literal["none", "egress", "hosts"]
    """The network mode. A task has no network by default."""
    allow_hosts: Sequence[str]
    """The egress allowlist, such as `["example.com", "*.example.org:22"]`. With an empty list, a sandbox can reach no
    host at first, and you can allow hosts later with `Sandbox.set_allowed_hosts`. The list may be the lines of a
    file, because blank lines and comments after `#` are skipped.
    """
    isolation: Literal["default", "gvisor"]
    """With "gvisor", the container has a kernel of its own."""
    capabilities: Literal["none", "docker"]
    """With "docker", a program that runs as root has the Linux capabilities that Docker gives by default."""
    cap_add: Sequence[str]
    """Additional Linux capabilities, such as "NET_RAW"."""
    allow_setuid: bool
    """Lets `sudo` work. Root then has Docker's default capabilities, unless `cap_add` has both "SETGID" and "SETUID".
    """
    timeout: Duration
    """How long the program may run, 5 minutes by default. For a sandbox, the default is the longest time that the API
    key allows.
    """
    queue_timeout: Duration
    """How long the task may wait for a node."""
    pull_timeout: Duration
    """How long the pull of the image may take."""
    total_timeout: Duration
    """How long the whole task may take, including waiting and retries."""
    idle_timeout: Duration
    """How long a sandbox may be unused before it ends or is paused, as `on_deadline` says. With this option, the
    default deadline of an hour does not apply.
    """
    paused_timeout: Duration
    """How long a sandbox may stay paused before its files are deleted. The default is 30 days, or `retention` if
    nobody has asked for a pause. The maximum is 365 days.
    """
    grace: Duration
    """The time between the stop signal and SIGKILL."""
    stop_signal: str
    """Replaces the image's stop signal."""
    retry: Retry | int
    """When the task is run again. For example, `{"program": 2}`, or just 2, runs a failed program up to two more times.
    """
    delivery: Literal["at_least_once", "at_most_once"]
    """Whether the task may start again after the loss of its node."""
    lease: Duration
    """How long the program may run while its node has no contact with the control nodes."""
    zones: Sequence[str]
    """The zones in which the task may run."""
    constraints: Sequence[str]
    """Conditions on the labels of the node, such as "disk==ssd"."""
    spread: Literal["spread", "pack"]
    """Whether the emptiest or the fullest node is preferred."""
    priority: int
    """Among your waiting tasks, the task with the highest priority starts first."""
    max_output: Size
    """How much of stdout and of stderr is kept, 64 MiB each by default."""
    max_outputs: Size
    """How many bytes of the files in `outputs` are kept."""
    retention: Duration
    """How long the finished task is kept. For a batch, the time counts from the end of the last item.

    Without this option, a result that `Client.run` has returned may be deleted earlier.
    """
    labels: Mapping[str, str]
    """Names and values by which you can find the task."""
    webhook: Webhook
    """The cluster calls this webhook at the end of the task, or of the whole batch."""


class BatchOptions(TaskOptions, total=False):
    """The keyword options that `map`, `submit_batch` and `dry_run` take in addition to `TaskOptions`."""

    name: str
    """Makes the batch the newest run of this name, which `Client.batch` finds. Empty inputs are then a run too."""
    keep_columns: bool
    """Whether all columns of the rows are sent to the cluster, for `Result.row` and `ecsctl batch results --csv`. The
    columns in `secret_env` are left out. By default, only the columns that you use are sent.
    """
    as_is: bool
    """Accepts inputs and braces that look like a mistake, such as a row of totals or `{.}`."""
    rate: float | str
    """How many items may start per second. You can also give a text such as "30/m", which means 30 per minute."""
    halt: int | str
    """The number of failed items after which no more items start, or a share of all items such as "10%". The remaining
    items end as "cancelled", and you get a warning. With a value such as "now,fail=3", the running items are cancelled
    too.
    """


class RetryOptions(TypedDict, total=False):
    """The options that `Batch.retry` can change.

    `files` may have up to 32 MiB. These files are added to the files of the earlier batch, and replace earlier files
    with the same path. A variable in `env`, `secret_env` or `secrets` replaces every earlier one of its name, even an
    item's own, and the other variables stay. A retry cannot fill in a `{column}`.
    """

    image: str
    env: Mapping[str, str]
    secret_env: Mapping[str, str]
    secrets: Sequence[str] | Mapping[str, str]
    registry_auth: RegistryAuth
    allow_hosts: Sequence[str]
    files: Files
    cpu: float
    cpu_limit: float
    gpus: int
    memory: Size
    memory_reservation: Size
    shm: Size
    disk: Size
    pids: int
    timeout: Duration
    queue_timeout: Duration
    pull_timeout: Duration
    total_timeout: Duration
    grace: Duration
    parallel: int
    rate: float | str
    halt: int | str


def argument(value: object) -> str:
    """Return a string, a number or a path as text. Other values, such as None, are more likely to be mistakes."""
    if isinstance(value, str):
        return value
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, numbers.Number) and not isinstance(value, bool):
        if value != value:  # pandas has it for an empty cell, also in a column of text
            raise ValueError("a value is NaN, which marks a missing one: leave it out, or convert it with str()")
        return str(value)
    remedy = "decode it" if isinstance(value, bytes) else "convert it with str()"
    raise TypeError(f"expected a string, a number or a path, not {type(value).__name__}: {remedy}")


def strings(values: Iterable[Argument]) -> list[str]:
    """Return a list of strings. A single string is refused, because it would become a list of its characters."""
    if isinstance(values, (str, bytes, bytearray, memoryview, Mapping)) or not isinstance(values, Iterable):
        raise TypeError(f"expected a list of strings, not {type(values).__name__}")
    return [argument(value) for value in values]


def host_entries(lines: Iterable[Argument]) -> list[str]:
    """Return the hosts in a list, which may be the lines of a file with comments. The rules are those of ecsctl."""
    return re.findall(r'[^\s,"\ufeff]+', re.sub(r"#[^\r\n]*", "", "\n".join(strings(lines))))


def variables(values: Mapping[str, str]) -> list[str]:
    """Return environment variables as NAME=value."""
    if not isinstance(values, Mapping):
        raise TypeError(f"expected a dictionary of variables, not {type(values).__name__}")
    for name, value in values.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"the variable {name!r} needs a string as its name and as its value")
        if "=" in name:
            raise ValueError("the name of a variable must not contain '='")
    return [f"{name}={value}" for name, value in sorted(values.items())]


def content(data: str | bytes) -> dict[str, str]:
    """Return text or bytes in the form of a request."""
    if isinstance(data, str):
        return {"data": data}
    try:
        return {"encoding": "base64", "data": base64.b64encode(data).decode()}
    except TypeError:
        raise TypeError(
            f"expected a string or bytes, not {type(data).__name__}: read a file first, and use json.dumps for data"
        ) from None


def decode(encoding: str | None, data: str | None) -> bytes:
    """Return the bytes of some output in a response."""
    return base64.b64decode(data or "") if encoding == "base64" else (data or "").encode()


def _from_numpy(value: Any) -> object:
    if not hasattr(value, "tolist"):
        raise TypeError(f"an option has a value of the type {type(value).__name__}: convert it to a number or a string")
    return value.tolist()


_JSON = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_from_numpy)


def encode(value: object) -> bytes:
    """Return JSON on one line. Text that is not valid Unicode is refused instead of being changed."""
    with contextlib.suppress(UnicodeEncodeError):  # it holds the whole request with its secrets, so it is not chained
        return _JSON.encode(value).encode()
    raise ValueError("an argument or option has surrogates, which stand for bytes that are not UTF-8 and can't be sent")


def _size(value: Size) -> str:
    if not isinstance(value, (str, numbers.Number)):
        raise TypeError(f'expected a number of bytes or a text such as "64MiB", not {type(value).__name__}')
    return value if isinstance(value, str) else f"{int(value)}B"


def _secrets(value: Sequence[str] | Mapping[str, str]) -> list[str]:
    # A set has another order in each process, and a repeated request must be the same.
    return variables(value) if isinstance(value, Mapping) else sorted(strings(value))


def _identity(value: Sequence[str] | Mapping[str, str | None]) -> list[str]:
    if not isinstance(value, Mapping):
        return sorted(strings(value))  # for the same reason as in _secrets
    for name, audience in value.items():
        if not isinstance(name, str) or not (audience is None or isinstance(audience, str)):
            raise TypeError(f"the token {name!r} needs a string as its name, and a string or None as its audience")
        if "=" in name:
            raise ValueError("the name of a token must not contain '='")
    return sorted(name if audience is None else f"{name}={audience}" for name, audience in value.items())


def _datasets(value: Sequence[str] | Mapping[str, str]) -> list[str]:
    if not isinstance(value, Mapping):
        return sorted(strings(value))  # for the same reason as in _secrets
    for path, name in value.items():
        if not isinstance(name, str) or not isinstance(path, str) or not path.startswith("/"):
            raise TypeError(f'expected absolute paths with names, as in {{"/data": "ref"}}, not {path!r}: {name!r}')
        if ":" in name + path:
            raise ValueError("the name and the path of a data set must not contain ':'")
    return sorted(f"{name}:{path}" for path, name in value.items())


def _dictionary(value: Any) -> dict[str, object]:
    try:
        return dict(value)
    except (TypeError, ValueError):
        raise TypeError(f"expected a dictionary, not {type(value).__name__}") from None


def port_number(value: object) -> int:
    """Return a TCP port. It refuses 0, with which the API would make all ports public."""
    if isinstance(value, bool) or not isinstance(value, numbers.Integral):
        raise TypeError(f"expected a number as the port, not {type(value).__name__}")
    if not 1 <= int(value) <= 65535:
        raise ValueError(f"{value} is not a port: expected a number from 1 to 65535")
    return int(value)


def _public_ports(value: object) -> list[int]:
    if isinstance(value, str) and value == "all":
        return [0]
    if isinstance(value, (str, bytes, Mapping)) or not isinstance(value, Iterable):
        raise TypeError(f'expected a list of ports or "all", not {value!r}')
    return [port_number(port) for port in value]


def _retry(value: Retry | int) -> dict[str, object]:
    if isinstance(value, bool) or not isinstance(value, (numbers.Integral, Mapping)):
        raise TypeError(f'expected a number or a dictionary such as {{"program": 2}}, not {type(value).__name__}')
    if not isinstance(value, Mapping):
        return {"program": value}
    retry: dict[str, object] = dict(value)
    if "backoff" in value:
        retry["backoff"] = duration(value["backoff"])
    return retry


# The options that are not passed on as they are.
_CONVERSIONS: dict[str, Callable[[Any], object]] = {
    **dict.fromkeys(("env", "secret_env"), variables),
    **dict.fromkeys(("command", "outputs", "entrypoint", "ulimits", "cap_add", "zones", "constraints"), strings),
    **dict.fromkeys(("memory", "memory_reservation", "shm", "disk", "max_output", "max_outputs"), _size),
    **dict.fromkeys(("timeout", "queue_timeout", "pull_timeout", "total_timeout", "paused_timeout"), duration),
    **dict.fromkeys(("idle_timeout", "grace", "lease", "retention", "save_every"), duration),
    **dict.fromkeys(("labels", "registry_auth", "webhook"), _dictionary),
    **dict.fromkeys(("workdir", "user"), argument),
    "allow_hosts": host_entries,
    "secrets": _secrets,
    "identity": _identity,
    "datasets": _datasets,
    "stdin": content,
    "retry": _retry,
    "public_ports": _public_ports,
}

# The options that are fields of an object in the request.
_PLACES = {
    **{name: ("resources", name) for name in ("cpu", "cpu_limit", "memory", "memory_reservation")},
    **{name: ("resources", name) for name in ("shm", "disk", "pids", "gpus")},
    **{name: ("placement", name) for name in ("zones", "constraints", "spread")},
    **{f"{name}_timeout": ("timeouts", name) for name in ("queue", "pull", "total", "idle", "paused")},
    "timeout": ("timeouts", "run"),
    "grace": ("timeouts", "grace"),
}


def task_request(
    image: str, command: Sequence[Argument], options: Mapping[str, object], known: type = TaskOptions
) -> dict[str, Any]:
    """Return the request for a task, without its files. The cluster checks the values."""
    request = {"image": image, **members({"command": command, **options}, ["command", *known.__annotations__])}
    if not request.get("command"):
        request.pop("command", None)  # the image's own command runs
    if "allow_hosts" in request and not request["allow_hosts"]:
        request.setdefault("network", "hosts")
    return request


def members(options: Mapping[str, object], known: Collection[str]) -> dict[str, Any]:
    """Return the fields of a request for all options except `files`."""
    request: dict[str, Any] = {}
    for name, value in sorted(options.items(), key=lambda option: (option[0] != "command", option[0])):
        if name not in known:
            similar = difflib.get_close_matches(name, known, 1)
            raise TypeError(f"there is no option {name!r}" + (f"; did you mean {similar[0]!r}?" if similar else ""))
        if value is None or name == "files":
            continue
        try:
            value = _CONVERSIONS[name](value) if name in _CONVERSIONS else value
        except TypeError as error:
            raise TypeError(f"{name}: {error}") from None
        if name in _PLACES:
            group, member = _PLACES[name]
            request.setdefault(group, {})[member] = value
        else:
            request[name] = value
    return request
