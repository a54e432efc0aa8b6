"""Chooses the cluster and the API key by the rules of ecsctl (cmd/ecsctl/internal/cli/target.go)."""

from __future__ import annotations

import codecs
import contextlib
import dataclasses
import difflib
import ipaddress
import os
import re
import shlex
import ssl
import urllib.parse
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from . import _yaml
from ._errors import ConfigError

DEFAULT_ENDPOINT = "http://127.0.0.1:8448"

_CONTEXT_MEMBERS = ("endpoints", "key", "secret", "credentials", "ca_cert", "dir", "before")
_UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


@dataclasses.dataclass(frozen=True)
class Access:
    """The addresses of a cluster, and what a caller needs to use it."""

    endpoints: list[str]
    key: str
    secret: str = dataclasses.field(repr=False)
    ca_cert: str = ""
    context: str = dataclasses.field(default="", compare=False)  # the one that the program has named

    def serves(self, other: Access) -> bool:
        """Report whether this is the same key for the same cluster."""
        return self.key == other.key and not _normal(self.endpoints).isdisjoint(_normal(other.endpoints))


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
    endpoints = split_endpoints(endpoint or given.get("ECS_ENDPOINT", ""))
    key = key or given.get("ECS_KEY", "")
    secret = secret or given.get("ECS_SECRET", "")
    name = context or given.get("ECS_CONTEXT", "")

    name, contexts = _read_contexts(variables, name)
    saved = contexts.get(name, {})
    if not context and not _normal(endpoints) <= _normal(_endpoints_of(saved)):
        saved = {}  # the secret of a context is never sent to another cluster
        if not key and not secret and (why := _explain_unused(contexts, name, endpoints)):
            raise ConfigError(
                f"there is no API key for {','.join(endpoints)}: {why}; "
                "otherwise set ECS_KEY and ECS_SECRET, or pass key and secret to ecs.Client"
            )
    _check_context(saved, needs_endpoints=not endpoints)
    if not key and not secret:
        key, secret = _credentials(saved)
    if not key or not secret:
        raise ConfigError(
            "an API key and its secret are required: choose a cluster with `ecsctl context use NAME`, "
            "set ECS_KEY and ECS_SECRET, or pass key and secret to ecs.Client"
        )
    endpoints = endpoints or _endpoints_of(saved) or [DEFAULT_ENDPOINT]
    for number, url in enumerate(endpoints, 1):
        if not _is_valid(url):
            raise ConfigError(f'endpoint {number} is not a valid URL: write it like "{DEFAULT_ENDPOINT}"')
    ca_cert = ca_cert or given.get("ECS_CA_CERT", "") or saved.get("ca_cert", "")
    return Access([url.rstrip("/") for url in endpoints], key, secret, ca_cert, context)


def find_again(variables: Mapping[str, str], wanted: Access) -> Access:
    """Return this process's own access to a cluster, so that no secret goes to an address that only a pickle names."""
    for context in wanted.context, "":
        with contextlib.suppress(ConfigError):
            if (own := resolve(variables, context=context)).serves(wanted):
                return dataclasses.replace(own, ca_cert=own.ca_cert or wanted.ca_cert)
    raise ConfigError(
        f"this object comes from a pickle, which has no secret for {','.join(wanted.endpoints)}: create and keep an "
        "ecs.Client with the same key in this process, or set ECS_ENDPOINT, ECS_KEY and ECS_SECRET"
    )


def split_endpoints(endpoints: str | Sequence[str]) -> list[str]:
    """Split a list of URLs, in which a host alone means http://host, and remove their users and passwords."""
    text = endpoints if isinstance(endpoints, str) else ",".join(endpoints)
    urls = [url.strip() for url in text.split(",") if url.strip()]
    return [re.sub("://.*@", "://", url if "://" in url else "http://" + url) for url in urls]


def _normal(endpoints: Sequence[str]) -> set[str]:
    """Return URLs as they are compared: scheme and host in lower case, without a default port or a final slash."""
    urls = set()
    for url in endpoints:
        scheme, _, rest = url.partition("://")
        host, slash, path = rest.partition("/")
        scheme = scheme.lower()
        host = host.lower().removesuffix(":443" if scheme == "https" else ":80")
        urls.add(f"{scheme}://{host}{slash}{path}".rstrip("/"))
    return urls


def _endpoints_of(context: dict[str, Any]) -> list[str]:
    """Return the endpoints of a context, which need not have been checked."""
    listed = context.get("endpoints", "")
    return split_endpoints([str(url) for url in listed] if isinstance(listed, list) else str(listed))


def _hosts(endpoints: Sequence[str]) -> set[str]:
    """Return the hosts of URLs. All loopback addresses count as localhost."""
    hosts = set()
    for url in filter(_is_valid, endpoints):
        host = (urllib.parse.urlsplit(url).hostname or "").removesuffix(".")
        with contextlib.suppress(ValueError):
            if ipaddress.ip_address(host).is_loopback:
                host = "localhost"
        hosts.add(host)
    return hosts


def _explain_unused(contexts: dict[str, dict[str, Any]], chosen: str, endpoints: Sequence[str]) -> str:
    """Say why no context is used for the endpoints, and which one the user may have meant. It may be empty."""
    own = {name: _endpoints_of(context) or [DEFAULT_ENDPOINT] for name, context in sorted(contexts.items())}
    matching = [name for name in own if _normal(endpoints) <= _normal(own[name])]
    similar = [name for name in own if _hosts(endpoints) & _hosts(own[name])]
    suggested = (matching or ([] if chosen in similar else similar) or [chosen])[0]
    parts = []
    if chosen:
        parts.append(f"the context {chosen} was ignored, because it is for {','.join(own[chosen])}")
    if suggested != chosen:
        parts.append(f"the context {suggested} is for {','.join(own[suggested])}")
    if not parts:
        return ""
    return f"{'; '.join(parts)}: if you mean that cluster, pass context={suggested!r} instead of an endpoint"


def trusting(ca_cert: str) -> ssl.SSLContext:
    """Return settings for TLS that trust the authorities in a file, or else those of the system."""
    if not ca_cert:
        return ssl.create_default_context()
    path = Path(ca_cert)
    try:
        if not path.is_file() or not path.read_bytes().startswith((codecs.BOM_UTF8, *_UTF16_MARKS)):
            return ssl.create_default_context(cafile=ca_cert)
        # Only comments can have other characters than ASCII. Without any text, the system's CAs would be trusted.
        return ssl.create_default_context(cadata=_read_text(path).encode("ascii", "ignore").decode() + "\n")
    except (OSError, ValueError) as error:
        raise ConfigError(f"the CA certificate in {ca_cert} can't be read: {error}") from None


def _read_text(path: Path) -> str:
    """Read a file as editors save it. On Windows they write a byte-order mark, which tells UTF-8 from UTF-16."""
    is_utf16 = path.read_bytes().startswith(_UTF16_MARKS)
    return path.read_text("utf-16" if is_utf16 else "utf-8-sig")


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


def _read_contexts(variables: Mapping[str, str], name: str) -> tuple[str, dict[str, dict[str, Any]]]:
    """Return the given name, or else that of the current context or an empty one, and the contexts by their names."""
    path = _contexts_file(variables)
    try:
        file = _mapping(_yaml.parse(_read_text(path)) if path else None)
        name = name or str(file.get("current", ""))
        contexts = _mapping(file.get("contexts"))
        for typed, meant in _misspelt(file, ("current", "contexts")):
            warnings.warn(f"{path} has the unknown setting {typed!r}; did you mean {meant!r}?")
        # Only the chosen context has to be in order.
        contexts = {each: _mapping(c) for each, c in contexts.items() if each == name or isinstance(c, dict)}
    except FileNotFoundError:
        contexts = {}
    except (OSError, ValueError) as error:
        remedy = ""
        if isinstance(error, PermissionError) and path and os.name != "nt":
            chown = f"sudo chown -R $USER {shlex.quote(str(path.parent))}"
            remedy = f": if a command with sudo has given the file to root, run `{chown}`"
        raise ConfigError(f"the contexts in {path} can't be read: {error}{remedy}") from None
    if name and name not in contexts:
        raise ConfigError(
            f"there is no context {name}: `ecsctl context ls` lists them, and `ecsctl context use NAME` chooses one"
        )
    return name, contexts


def _check_context(context: dict[str, Any], needs_endpoints: bool) -> None:
    """Refuse a context whose mistake would send its key to the wrong address, or would surface as another error."""
    for typed, meant in _misspelt(context, _CONTEXT_MEMBERS):
        raise ConfigError(f"the context in contexts.yaml has the unknown setting {typed!r}; did you mean {meant!r}?")
    unknown = [name for name in context if name not in _CONTEXT_MEMBERS]
    if unknown and needs_endpoints and not context.get("endpoints"):
        raise ConfigError(f"the context in contexts.yaml has no 'endpoints', but the unknown setting {unknown[0]!r}")
    for name in _CONTEXT_MEMBERS:
        value = context.get(name, "")
        values = value if name == "endpoints" and isinstance(value, list) else [value]
        if not all(isinstance(each, str) for each in values):
            raise ConfigError(f"the setting {name!r} of the context in contexts.yaml must consist of text")


def _misspelt(settings: dict[str, Any], known: Sequence[str]) -> list[tuple[str, str]]:
    """Return the unknown settings that resemble a missing one. Others may come from a newer ecsctl."""
    missing = [name for name in known if name not in settings]
    return [
        (name, meant) for name in settings if name not in known
        for meant in difflib.get_close_matches(name.lower(), missing, 1, 0.65)
    ]


def _mapping(value: object) -> dict[str, Any]:
    if value is None:
        return {}
    if not isinstance(value, dict):
        raise ValueError("it is not in the form that ecsctl writes")
    return {name: member for name, member in value.items() if member is not None}


def _credentials(context: dict[str, Any]) -> tuple[str, str]:
    if not context.get("credentials"):
        return context.get("key", ""), context.get("secret", "")
    path = Path(context["credentials"])
    try:
        key, _, secret = (part.strip() for part in _read_text(path).partition(":"))
    except (OSError, ValueError) as error:
        raise ConfigError(f"the key of the context can't be read: {error}") from None
    if not key or not secret or re.search(r"[\x00-\x1f]", key + secret):
        raise ConfigError(f"{path} must contain one line with KEY:SECRET, and nothing else")
    return key, secret
