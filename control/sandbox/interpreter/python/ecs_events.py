"""The encoding of events, which events.go describes."""
from __future__ import annotations

MAX_BYTES = 8 << 20
MAX_FIELDS = 64


def utf8(text: str) -> bytes:
    return text.encode("utf-8", "backslashreplace")


def encode(kind: str, *texts: str) -> bytes:
    fields = [utf8(text) for text in texts]
    head = " ".join([kind, *(str(len(field)) for field in fields)])
    return b"".join([head.encode(), b"\n", *fields])


def shorten(text: str, most: int) -> str:
    """Leave out the middle of a text that has more than that many bytes."""
    data = utf8(text)
    if len(data) <= most:
        return text
    return (data[:most // 2] + b"[...]" + data[-most // 2:]).decode("utf-8", "ignore")
