"""The options that say how fast the items of a batch start, and when it gives up."""

from __future__ import annotations

import math
import re
from typing import Any

from ._duration import seconds

_NUMBER = r"\d*\.?\d+"


def pace_members(parallel: int | None, rate: float | str | None, halt: int | str | None) -> dict[str, Any]:
    """Return the fields of a request for those options that are given."""
    if parallel is not None and parallel < 1:
        raise ValueError("parallel must be at least 1")
    members = {
        "parallel": parallel,
        "rate": None if rate is None else _rate(rate),
        "halt": None if halt is None else _halt(halt),
    }
    return {name: value for name, value in members.items() if value is not None}


def _rate(rate: float | str) -> float:
    number, slash, unit = str(rate).partition("/")
    unit = re.sub(r"(sec|second|min|minute|hour|day)$", lambda word: word[0][0], unit if slash else "s")
    per = seconds("1" + unit if unit.isalpha() else unit)
    value = float(number) / per if per and re.fullmatch(_NUMBER, number) else rate
    if not isinstance(value, float) or not 0 < value < math.inf:
        raise ValueError(f'rate: expected starts per second above 0, or a text such as "30/m", not {rate!r}')
    return value


def _halt(halt: int | str) -> dict[str, object]:
    # A retry keeps the earlier rule unless it gets another one, and 100% cancels nothing.
    text = "100%" if halt == "never" else str(halt)
    found = re.fullmatch(rf"(?:(now),|soon,)?(?:fail=)?(?:([1-9]\d*)|({_NUMBER})%)", text)
    if not found or found[3] and not 0 < float(found[3]) <= 100:
        raise ValueError(f'halt: expected a number of failures, or a text such as "10%" or "now,fail=3", not {halt!r}')
    limit: dict[str, object] = {"failures": int(found[2])} if found[2] else {"percent": float(found[3])}
    return {**limit, "now": True} if found[1] else limit
