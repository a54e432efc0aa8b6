"""The secrets that a team or an API key has stored in the cluster."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Sequence
from typing import Any

from ._endpoint import Request
from ._options import encode, host_entries

_MOST_VALUE_BYTES = 64 << 10


@dataclasses.dataclass(frozen=True)
class Secret:
    """A stored secret, without its value.

    If `hosts` is empty, tasks get the value as a variable. Otherwise it is added to their HTTPS requests to these
    hosts, in `header` or as the password of `basic_user`. `version` counts the values from 1, and `updated_by` is the
    API key that has stored the last one.
    """

    name: str
    owner: str
    version: int
    created_at: str
    updated_at: str
    updated_by: str
    hosts: list[str] = dataclasses.field(default_factory=list)
    header: str = ""
    basic_user: str = ""


def request_to_store(
    name: str, value: str, hosts: Sequence[str] | None, header: str | None, basic_user: str | None
) -> Request:
    """Return the request of `Client.set_secret`. No error quotes the value."""
    if not isinstance(value, str):
        raise TypeError(f"expected a string as the value, not {type(value).__name__}")
    if len(value.encode(errors="replace")) > _MOST_VALUE_BYTES:  # the node might close the connection early
        raise ValueError("the value of a secret may have at most 64 KiB")
    try:
        listed = None if hosts is None else host_entries(hosts)
    except TypeError as error:
        raise TypeError(f"hosts: {error}") from None
    members = {"value": value, "hosts": listed, "header": header, "basic_user": basic_user}
    body = encode({member: given for member, given in members.items() if given is not None})
    return Request("PUT", secret_path(name), headers={"Content-Type": "application/json"}, body=body)


def secret_path(name: str) -> str:
    """Return the path of a secret. A wrong name is neither sent nor quoted, because it may be the value."""
    if not isinstance(name, str):
        raise TypeError(f"expected a string as the name, not {type(name).__name__}")
    if not re.fullmatch(r"[A-Za-z0-9_][A-Za-z0-9_-]{0,127}", name):
        raise ValueError("the name of a secret must have 1 to 128 letters, digits, underscores or hyphens, "
                         "as in API_TOKEN, and must not begin with a hyphen")
    return f"/v2/secrets/{name}"


def secret_of(record: dict[str, Any]) -> Secret:
    """Convert a response, and ignore the fields that a later version of the cluster has added."""
    known = {field.name for field in dataclasses.fields(Secret)}
    return Secret(**{name: value for name, value in record.items() if name in known})
