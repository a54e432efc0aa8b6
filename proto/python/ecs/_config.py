"""Chooses the cluster and the API key by the rules of ecsctl (cmd/ecsctl/cli/target.go)."""

from __future__ import annotations

import dataclasses
import os
import re
import urllib.parse
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from . import _yaml
from ._errors import ConfigError

DEFAULT_ENDPOINT = "http://127.0.0.1:8448"


@dataclasses.dataclass(frozen=True)
class Access:
    """The addresses of a cluster, and what a caller needs to use it."""

    endpoints: list[str]
    key: str
    secret: str = dataclasses.field(repr=False)
    ca_cert: str = ""


def resolve(
    variables: Mapping[str, str],
    endpoint: str | Sequence[str] = "",
    key: str = "",
    secret: str = "",
    ca_cert: str = "",
    context: str = "",
) -> Access:
    """Combine the arguments, the environment variables and the context, in that order of precedence."""
    given = {} if context else variables  # beside a named context, they may belong to another cluster
    endpoints = _split(endpoint or given.get("ECS_ENDPOINT", ""))
    key = key or given.get("ECS_KEY", "")
    secret = secret or given.get("ECS_SECRET", "")
    name = context or given.get("ECS_CONTEXT", "")

    saved: dict[str, Any] = {}
    if name or endpoints or not (key and secret):  # a key without an address is for the control node on this machine
        saved = _read_context(variables, name)
    if endpoints and not context and endpoints != _split(saved.get("endpoints", "")):
        saved = {}  # the secret of a context is never sent to another cluster
    if not key and not secret:
        key, secret = _credentials(saved)
    if not key or not secret:
        raise ConfigError(
            "an API key and its secret are required: choose a cluster with `ecsctl context use NAME`, "
            "set ECS_KEY and ECS_SECRET, or pass key and secret to ecs.Client"
        )
    endpoints = endpoints or _split(saved.get("endpoints", "")) or [DEFAULT_ENDPOINT]
    for number, url in enumerate(endpoints, 1):
        if not _is_valid(url):
            raise ConfigError(f'endpoint {number} is not a valid URL: write it like "{DEFAULT_ENDPOINT}"')
    ca_cert = ca_cert or given.get("ECS_CA_CERT", "") or saved.get("ca_cert", "")
    return Access([url.rstrip("/") for url in endpoints], key, secret, ca_cert)


def _split(endpoints: str | Sequence[str]) -> list[str]:
    """Split a list of URLs, in which a host alone means http://host, and remove their users and passwords."""
    text = endpoints if isinstance(endpoints, str) else ",".join(endpoints)
    urls = [url.strip() for url in text.split(",") if url.strip()]
    return [re.sub("://.*@", "://", url if "://" in url else "http://" + url) for url in urls]


def _is_valid(url: str) -> bool:
    try:
        parts = urllib.parse.urlsplit(url)
        host = (parts.hostname or "").encode("idna")
        return parts.scheme in ("http", "https") and bool(host) and parts.port != 0 and not re.search(r"[\s?#]", url)
    except ValueError:
        return False


def _contexts_file(variables: Mapping[str, str]) -> Path | None:
    directory = variables.get("XDG_CONFIG_HOME", "")
    if not os.path.isabs(directory):
        home = os.path.join(variables.get("HOME", ""), ".config")
        directory = variables.get("APPDATA", "") if os.name == "nt" else home
    return Path(directory, "ecs", "contexts.yaml") if os.path.isabs(directory) else None


def _read_context(variables: Mapping[str, str], name: str) -> dict[str, Any]:
    """Return the context of that name, or else the current one. It is empty if there is no current one."""
    path = _contexts_file(variables)
    try:
        file = _mapping(_yaml.parse(path.read_text("utf-8-sig")) if path else None)
        name = name or str(file.get("current", ""))
        contexts = _mapping(file.get("contexts"))
        context = _mapping(contexts.get(name))
    except FileNotFoundError:
        contexts, context = {}, {}
    except (OSError, ValueError) as error:
        raise ConfigError(f"the contexts in {path} can't be read: {error}") from None
    if name and name not in contexts:
        raise ConfigError(
            f"there is no context {name}: `ecsctl context ls` lists them, and `ecsctl context use NAME` chooses one"
        )
    return context


def _mapping(value: object) -> dict[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise ValueError("it is not in the form that ecsctl writes")
    return {name: member for name, member in value.items() if member is not None}


def _credentials(context: dict[str, Any]) -> tuple[str, str]:
    if not context.get("credentials"):
        return context.get("key", ""), context.get("secret", "")
    try:
        key, _, secret = Path(context["credentials"]).read_text("utf-8-sig").strip().partition(":")
    except (OSError, ValueError) as error:
        raise ConfigError(f"the key of the context can't be read: {error}") from None
    return key, secret
