"""Trades an ID token for a short-lived credential."""

from __future__ import annotations

import ipaddress
import os
import urllib.parse
from collections.abc import Sequence

from ._client import Client
from ._config import split_endpoints
from ._endpoint import Request
from ._options import LocalPath, encode


def login(endpoint: str | Sequence[str], token: str, *, rule: str = "", ca_cert: LocalPath | None = None) -> Client:
    """Trade an OpenID Connect ID token for a short-lived credential, and return a client that uses it.

    `rule` names the access rule to use if several match the token. A refused token raises Forbidden. The client does
    not renew the credential, so its calls raise Unauthorized after an hour, or after the life that the rule sets. The
    work continues in the cluster, and the client of a new login can wait for it.

    An endpoint with plain HTTP raises ValueError, unless it is on loopback.
    """
    for url in split_endpoints(endpoint):
        if _is_plain_and_remote(url):
            raise ValueError(f"an ID token is not sent over plain HTTP to {url}: use https://")
    ca_cert = os.fspath(ca_cert or "")
    body = encode({"token": token, "rule": rule})
    # The route ignores the key, but a client needs one.
    with Client(endpoint, key="none", secret="none", ca_cert=ca_cert) as anonymous:
        got = anonymous._transport.call(Request("POST", "/v2/login", body=body))
    return Client(endpoint, key=got["key"], secret=got["secret"], ca_cert=ca_cert)


def _is_plain_and_remote(url: str) -> bool:
    parts = urllib.parse.urlsplit(url)
    try:
        is_loopback = ipaddress.ip_address(parts.hostname or "").is_loopback
    except ValueError:
        is_loopback = parts.hostname == "localhost"
    return parts.scheme == "http" and not is_loopback
