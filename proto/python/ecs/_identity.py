"""The OpenID Connect tokens that the cluster gives to tasks."""

from __future__ import annotations

import dataclasses
from typing import Any


@dataclasses.dataclass(frozen=True)
class SigningKey:
    """A public key with which the cluster signs tokens, has signed them, or will sign them."""

    state: str
    """The key is "signing" now, is the "next" one of an unfinished rotation, or is "retired"."""
    jwk: dict[str, str]
    """The key in the format of RFC 7517."""
    until: str | None = None
    """When a retired key is no longer published, in the format of RFC 3339."""


@dataclasses.dataclass(frozen=True)
class Identity:
    """Describes the tokens that the tasks of one owner get with the option `identity`."""

    issuer: str
    """The claim `iss`."""
    owner: str
    """The API key, or `team:NAME`."""
    subject: str
    """The claim `sub`."""
    keys: list[SigningKey]
    """The keys that the cluster publishes, beginning with the one that signs."""
    default_issuer: bool = False
    """Whether `issuer` is the default, which is no reachable address. Verifiers then need a copy of `keys`."""
    google_provider: str = ""
    """The default audience of "google". It is empty without the cluster's setting `identity_google_provider`."""
    aws_role: str = ""
    """The role that "aws" assumes. It is empty without the cluster's setting `identity_aws_role_prefix`."""


def identity_of(record: dict[str, Any]) -> Identity:
    """Convert a response, and ignore the fields that a later version of the cluster has added."""
    keys = [SigningKey(key["state"], key["jwk"], key.get("until")) for key in record.get("keys") or ()]
    known = {field.name for field in dataclasses.fields(Identity)} - {"keys"}
    return Identity(keys=keys, **{name: value for name, value in record.items() if name in known})
