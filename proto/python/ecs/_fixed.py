"""Refuses a {column} in the options that are the same for all items."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from ._mistakes import Mistakes
from ._pattern import for_secret


def refuse_columns(request: Mapping[str, Any], columns: Collection[str] | None, mistakes: Mistakes) -> None:
    """Raise ValueError if a member of a request names a column where no cell replaces it."""
    if not columns:
        return
    for option, text in _fixed_texts(request):
        if names := for_secret(text, columns).names:
            remedy = "; use ecs.Item(stdin=...), or pass bytes if the braces are meant for the program"
            raise ValueError(
                f"{option} is the same for all items: {{{names[0]}}} can stand only in the command, the values of env "
                "and secret_env, the paths in files, and download" + (remedy if option == "stdin" else "")
            )
        # The error quotes the text, which must not be a password. Several lines are probably a script.
        if not option.endswith(("secret", "password")) and "\n" not in text.strip():
            mistakes.check_strays(text, columns)


def _fixed_texts(request: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    for option, value in request.items():
        if option in ("env", "secret_env"):
            yield from ((f"a name in {option}", variable.partition("=")[0]) for variable in value)
        elif option != "command":
            yield from _texts(option, value["data"] if option == "stdin" else value)


def _texts(option: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield option, value
    elif isinstance(value, Mapping):
        for name, member in value.items():
            yield from _texts(f"{option}.{name}", [name, member])
    elif isinstance(value, list):
        for each in value:
            yield from _texts(option, each)
