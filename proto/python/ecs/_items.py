"""Turns a command and its inputs into the lines of a request for a batch."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Mapping, Sequence
from typing import IO, Any, Union

from . import _interrupt
from ._options import content, encode, strings, variables

_MOST_ITEMS = 1_000_000
_MOST_BYTES = 1 << 30


@dataclasses.dataclass(frozen=True)
class Item:
    """An input with more than arguments. `env` is added to the batch's variables, and `stdin` replaces its input."""

    args: Sequence[str] = ()
    env: Mapping[str, str] = dataclasses.field(default_factory=dict)
    stdin: str | bytes | None = None


Input = Union[str, Sequence[str], Item]
"""One argument, a list of arguments, or an Item."""


def write_batch(to: IO[bytes], head: dict[str, Any], inputs: Iterable[Input], placeholder: str) -> int:
    """Write the request whose first line is `head`, and return the number of its items.

    The cluster can only append arguments, so each item gets the command from the first placeholder on as its own.
    """
    if isinstance(inputs, (str, bytes)):
        raise TypeError(f"inputs: expected a list or another iterable of inputs, not {type(inputs).__name__}")
    command = head["task"].get("command", [])
    shared = next((i for i, word in enumerate(command) if placeholder and placeholder in word), len(command))
    task = {**head["task"], "command": command[:shared]}
    if shared == 0:
        del task["command"]  # the cluster refuses an empty one
    size = to.write(encode({**head, "task": task}) + b"\n")
    count = 0
    for count, value in enumerate(inputs, 1):
        _interrupt.check()
        try:
            size += to.write(encode(_item(command[shared:], placeholder, value)) + b"\n")
        except (TypeError, ValueError) as error:
            kind = TypeError if isinstance(error, TypeError) else ValueError
            raise kind(f"inputs[{count - 1}]: {error}") from None
        if count > _MOST_ITEMS or size > _MOST_BYTES:
            raise ValueError(f"a batch may have at most {_MOST_ITEMS} items and 1 GiB: split the inputs")
    return count


def _item(template: list[str], placeholder: str, value: Input) -> dict[str, object]:
    if isinstance(value, str):
        return {"args": _fill(template, placeholder, [value])}
    if not isinstance(value, Item):
        if isinstance(value, (bytes, Mapping)) or not isinstance(value, Iterable):
            raise TypeError(f"expected a string, a list of strings or an ecs.Item, not {type(value).__name__}")
        value = Item(value)
    item: dict[str, object] = {"args": _fill(template, placeholder, strings(value.args))}
    if value.env:
        item["env"] = variables(value.env)
    if value.stdin is not None:
        item["stdin"] = content(value.stdin)
    return item


def _fill(template: list[str], placeholder: str, args: list[str]) -> list[str]:
    if not template or not args:
        return template + args
    filled = []
    for word in template:
        if word == placeholder:
            filled += args
        elif placeholder in word and len(args) > 1:
            raise ValueError(f"{len(args)} arguments can't be put into the one argument {word!r}")
        else:
            filled.append(word.replace(placeholder, args[0]))
    return filled
