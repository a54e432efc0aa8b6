"""What a task may reach, and what it was refused."""

from __future__ import annotations

import dataclasses
from typing import Any, Literal


@dataclasses.dataclass(frozen=True)
class RefusedHost:
    """A host that a task was not allowed to reach, or could not reach, written like an entry of `allow_hosts`.

    Adding the host to `allow_hosts` helps only if the `reason` is "not_listed" or "no_name". Three reasons are
    for the hosts of a stored secret:

    - "no_secret" means that the secret was removed or has changed its kind, or that the node has not got it since its
      agent restarted or the cluster was restored. The body of the response to the program says which.
    - "not_trusted" means that the program did not accept the task's certificate authority. Make it trust
      `/.ecs/ca.pem`, or `/.ecs/ca-bundle.pem`, which also has the usual authorities.
    - "bad_certificate" means that the node could not verify the server. An operator can add a private authority to the
      machine's trust store, or to the agent's setting `hosts_ca_file`.

    Five reasons are for allowed hosts. "no_such_host" means that the name has no IPv4 address, and "dns_failed" that
    the name server has failed. "connection_refused", "timed_out" and "unreachable" say why the node could not connect.
    "bad_request" means that the node refused an HTTP request that was malformed, or could have revealed a secret.
    "local_address" means that the host is the task's own machine or has a link-local address, which no setting opens.
    """

    host: str
    reason: Literal[
        "not_listed", "no_name", "denied_address", "too_many_connections", "no_secret", "not_trusted",
        "bad_certificate", "no_such_host", "dns_failed", "connection_refused", "timed_out", "unreachable",
        "bad_request", "local_address",
    ]
    last_at: str


@dataclasses.dataclass(frozen=True)
class Network:
    """The network mode and egress allowlist of a sandbox.

    `refused_hosts` has the last 32 hosts that the sandbox was not allowed to reach, with the most recent host last.
    """

    network: Literal["none", "egress", "hosts"]
    allow_hosts: list[str]
    refused_hosts: list[RefusedHost]


def refused_hosts(record: dict[str, Any]) -> list[RefusedHost]:
    """Return the refused hosts of a task, an item or a network."""
    return [RefusedHost(each["host"], each["reason"], each["last_at"]) for each in record.get("refused_hosts") or ()]


def network_of(record: dict[str, Any]) -> Network:
    """Return the network that a response describes."""
    return Network(record["network"], record.get("allow_hosts") or [], refused_hosts(record))
