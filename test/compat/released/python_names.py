"""Print what programs may use of the Python client, which must be in PYTHONPATH.

Each line has a name and a fact about it. A compatible version prints all lines of
an earlier one, except those with "requires". Of these it has no new ones for the earlier names.
"""

import inspect
import re
from typing import Any, Callable, Iterator

import ecs


def parameters(name: str, function: Callable[..., Any]) -> Iterator[str]:
    for position, p in enumerate(inspect.signature(function).parameters.values()):
        if p.name == "self":
            continue
        if p.kind in (p.VAR_POSITIONAL, p.VAR_KEYWORD):
            yield f"{name} takes {p.kind.description} arguments"
            continue
        if p.kind != p.KEYWORD_ONLY:
            yield f"{name} takes {p.name} as argument {position}"
        if p.kind != p.POSITIONAL_ONLY:
            yield f"{name} takes {p.name} by name"
        if p.default is p.empty:
            yield f"{name} requires {p.name}"


def members(cls: type) -> Iterator[str]:
    for base in cls.__mro__:
        if base.__module__.split(".")[0] != "ecs":
            continue
        yield from vars(base)
        yield from getattr(base, "__annotations__", ())
        # Most attributes exist only in instances, and it takes a cluster to get those.
        if inspect.isfunction(vars(base).get("__init__")) and not hasattr(base, "__dataclass_fields__"):
            yield from re.findall(r"self\.(\w+)(?::[^=\n]+)? = ", inspect.getsource(vars(base)["__init__"]))


def is_public(member: str, value: object) -> bool:
    if member == "__init__":  # Only the client itself has a transport or a record to make an object from.
        return callable(value) and not {"transport", "record"} & set(inspect.signature(value).parameters)
    return not member.startswith("_") or member in ("__enter__", "__exit__", "__iter__")


def describe(name: str, value: object) -> Iterator[str]:
    if inspect.isfunction(value):
        yield f"{name} is called"
        yield from parameters(name, value)
    elif not isinstance(value, type):
        yield f"{name} is a value"
    else:
        yield f"{name} is a class"
        yield from (f"{name} extends {b.__name__}" for b in value.__mro__[1:-1] if not b.__name__.startswith("_"))
        yield from (f"{name} requires {key}" for key in getattr(value, "__required_keys__", ()))
        for member in members(value):
            if is_public(member, inner := getattr(value, member, None)):
                yield from describe(f"{name}.{member}", inner)


print(*sorted({line for name in ecs.__all__ for line in describe(name, getattr(ecs, name))}), sep="\n")
