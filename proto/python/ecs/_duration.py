"""Durations, as programs write them and as the cluster reads them."""

from __future__ import annotations

import numbers
import re
from datetime import timedelta

_UNITS = {"d": 86400, "h": 3600, "ms": 1e-3, "m": 60, "s": 1, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ns": 1e-9}
_PART = rf"([0-9]+(?:\.[0-9]*)?|\.[0-9]+)({'|'.join(_UNITS)})"


def seconds(text: str) -> float | None:
    """Return the seconds of a duration such as "1d12h", or None if the text is none."""
    if not re.fullmatch(f"[-+]?({_PART})+", text):
        return None
    total = sum(float(number) * _UNITS[unit] for number, unit in re.findall(_PART, text))
    return -total if text.startswith("-") else total


def duration(value: float | str | timedelta) -> str:
    """Return a duration in the form of a request. Whether a text is valid is for the cluster to say."""
    if isinstance(value, timedelta):
        value = value.total_seconds()
    elif isinstance(value, str) and "d" in value and (total := seconds(value)) is not None:
        value = total  # earlier releases know no days
    if not isinstance(value, (str, numbers.Number)):
        raise TypeError(f'expected seconds, a timedelta or a text such as "5m", not {type(value).__name__}')
    return value if isinstance(value, str) else f"{value:.6f}".rstrip("0").rstrip(".") + "s"
