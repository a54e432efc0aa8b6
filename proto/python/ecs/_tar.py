"""Reads a hostile tar of any size while it arrives."""

from __future__ import annotations

import contextlib
import posixpath
import tarfile
from collections.abc import Callable, Generator, Iterator
from typing import Any

from . import _interrupt

Source = Callable[[], Generator[bytes, None, None]]
"""Yields the blocks of a tar, the same ones each time, and raises an error unless it was whole and undamaged."""

_LONGEST_HEADER = 1 << 20
_MOST_LINKS = 40


def read(source: Source, each: Callable[[tarfile.TarInfo, Iterator[bytes]], None]) -> list[tarfile.TarInfo]:
    """Call `each` with every member and its content, which it need not use. Return them after the end of the source."""
    with contextlib.closing(source()) as blocks:
        forward: Any = _Forward(blocks)
        with tarfile.open(fileobj=forward, mode="r:") as tar:
            for member in tar:
                each(member, forward.pieces(member.size if has_content(member) else 0))
            members = tar.getmembers()
        for _ in blocks:
            pass
    return members


def has_content(member: tarfile.TarInfo) -> bool:
    """Report whether a member is a regular file that can be used. A few bytes of a sparse one could fill the disk."""
    return member.isreg() and not member.issparse()


def read_file(source: Source, name: str) -> bytes | None:
    """Return the content of a file. Links are followed only inside the tar, which is then read twice."""
    found: dict[str, bytes] = {}

    def keep(member: tarfile.TarInfo, content: Iterator[bytes]) -> None:
        if has_content(member) and posixpath.normpath(member.name) == name:
            found[name] = b"".join(content)

    members = {posixpath.normpath(member.name): member for member in read(source, keep)}
    for _ in range(_MOST_LINKS):
        member = members.get(name)
        if member is None or not (member.issym() or member.islnk()):
            break
        directory = posixpath.dirname(name) if member.issym() else ""
        name = posixpath.normpath(posixpath.join(directory, member.linkname)).lstrip("/")
    if name not in found and name in members and has_content(members[name]):
        read(source, keep)
    return found.get(name)


class _Forward:
    """The file that `tarfile` reads the headers from. It can't go back."""

    def __init__(self, blocks: Iterator[bytes]) -> None:
        self._blocks = blocks
        self._block = memoryview(b"")
        self._at = 0

    def tell(self) -> int:
        return self._at

    def seek(self, offset: int) -> None:
        for _ in self.pieces(offset - self._at):
            pass

    def read(self, size: int) -> bytes:
        if size > _LONGEST_HEADER:
            raise tarfile.ReadError("a header is too long")
        if size == tarfile.BLOCKSIZE and not self._fill():
            return bytes(size)  # makes a tar of no bytes a valid one
        return b"".join(self.pieces(size))

    def pieces(self, size: int) -> Iterator[bytes]:
        """Yield the next `size` bytes."""
        if size < 0:
            raise tarfile.ReadError("a size is negative")
        while size:
            if not self._fill():
                raise tarfile.ReadError("it has ended too early")
            piece = bytes(self._block[:size])
            self._block, self._at, size = self._block[len(piece):], self._at + len(piece), size - len(piece)
            yield piece

    def _fill(self) -> bool:
        _interrupt.check()
        self._block = self._block or memoryview(next(self._blocks, b""))
        return bool(self._block)
