"""Packs the files for a task into a tar."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import posixpath
import stat
import tarfile
import tempfile
import warnings
import weakref
from collections.abc import Callable, Iterator, Mapping
from typing import IO, Any, Union

from . import _interrupt
from ._options import Files, LocalPath

_MOST_BYTES = 4 << 30
_MOST_ENTRIES = 1 << 20
_MOST_PLAIN_FILES = 64
_LARGEST_PAGE = 64 << 10
_MOST_UNSIZED_BYTES = 16 << 20
_TIME_OF_BYTES = 946684800  # 2000-01-01; it is fixed, so that a repeated request is the same

Entry = tuple[tarfile.TarInfo, Union[bytes, str]]
"""A member of a tar, with its content or its local path."""


class Archive:
    """A tar of local files in a temporary file, so that every attempt of a task gets the same content.

    `digest` identifies the names, modes, links and contents, but not the times. `plain` says that agents
    of every version accept the tar inside a request: it has few files, no links and no empty directories.
    Without `with_root` it has no entry for "/" itself, so that the directory it is unpacked in keeps its mode.
    """

    def __init__(self, files: Files, with_root: bool = True) -> None:
        entries = [entry for entry in list_entries(files) if with_root or entry[0].name != "."]
        self.file: IO[bytes] = tempfile.TemporaryFile()
        self.close = weakref.finalize(self, self.file.close)
        digest = hashlib.sha256()
        write_tar(self.file, entries, digest.update)
        self.file.flush()  # or a forked child would write its copy of the buffer when it exits
        self.size = self.file.tell()
        self.digest = "sha256:" + digest.hexdigest()
        parents = {posixpath.dirname(info.name) or "." for info, _ in entries}
        leaves = [info for info, _ in entries if not (info.isdir() and info.name in parents)]
        self.plain = len(leaves) <= _MOST_PLAIN_FILES and all(info.isreg() for info in leaves)

    def compressed(self, most: int) -> bytes | None:
        """Return the tar compressed with gzip, or None if that has more than `most` bytes."""
        packed = io.BytesIO()
        self.file.seek(0)
        with gzip.GzipFile(fileobj=packed, mode="wb", compresslevel=6, mtime=0) as writer:
            while packed.tell() <= most and (block := self.file.read(1 << 20)):
                _interrupt.check()
                writer.write(block)
        return packed.getvalue() if packed.tell() <= most else None


def checked_files(files: Files) -> dict[str, bytes | LocalPath]:
    """Return the option `files` with its local paths as strings, or raise TypeError."""
    if not isinstance(files, Mapping) or not all(isinstance(v, (str, bytes, os.PathLike)) for v in files.values()):
        raise TypeError("files: expected a dictionary from paths in the container to local paths or bytes")
    return {path: source if isinstance(source, bytes) else os.fsdecode(source) for path, source in files.items()}


def list_entries(files: Files) -> list[Entry]:
    """Return all that the tar for a task contains, without reading a file."""
    entries = [entry for path, source in checked_files(files).items() for entry in _entries(path, source)]
    if sum(info.size for info, _ in entries) > _MOST_BYTES or len(entries) > _MOST_ENTRIES:
        raise ValueError(f"files: a task can get at most 4 GiB in {_MOST_ENTRIES} files and directories")
    return entries


def write_tar(to: IO[bytes], entries: list[Entry], digest: Callable[[bytes], None] = lambda _: None) -> None:
    """Append a tar to a file. `digest` gets all that identifies the entries, except for their times.

    TarFile could not be interrupted within a file, and would pad the tar of every item to 10 KiB.
    """
    for info, source in entries:
        if info.isreg() and isinstance(source, str) and (content := unsized_content(source)) is not None:
            source, info.size = content, len(content)
        # Releases up to 1.3.0 sent no sticky bit, and a repeated request must have the digest that they computed.
        digest(ascii((info.name, info.type, info.mode & 0o777, info.linkname, info.size)).encode())
        to.write(info.tobuf(tarfile.PAX_FORMAT))
        if not info.isreg():
            continue
        with io.BytesIO(source) if isinstance(source, bytes) else open(source, "rb") as data:
            left = info.size
            while left:
                _interrupt.check()
                if not (block := data.read(min(left, 1 << 20))):
                    raise OSError(f"{source!r} has become shorter while it was being read")
                digest(block)
                left -= to.write(block)
        to.write(bytes(-info.size % tarfile.BLOCKSIZE))
    to.write(bytes(2 * tarfile.BLOCKSIZE))


def unsized_content(path: LocalPath) -> bytes | None:
    """Return the content of a file whose reported size can't be trusted, or None for an ordinary file.

    The files in /proc and /sys take no blocks, and report the size 0 or that of a page.
    """
    status = os.stat(path)
    if getattr(status, "st_blocks", 1) or status.st_size > _LARGEST_PAGE:
        return None
    content = bytearray()
    with open(path, "rb") as file:
        while block := file.read(_LARGEST_PAGE):
            content += block
            if len(content) > _MOST_UNSIZED_BYTES:
                raise OSError(f"{os.fspath(path)!r} is longer than its size says: copy it to an ordinary file first")
    return bytes(content)


def _entries(path: str, source: bytes | LocalPath) -> Iterator[Entry]:
    """Yield the entries for one member of `files`, each with its content or its local path."""
    if not isinstance(path, str) or not path.startswith("/"):
        raise ValueError(f"files: {path!r} is not an absolute path in the container, which the keys must be")
    name = posixpath.normpath(path).lstrip("/")
    if name.partition("/")[0] in ("proc", "sys", ".ecs"):
        raise ValueError(f"files: a task can't have files of its own in {path}")
    into_directory = path.endswith(("/", "/.")) or not name
    if isinstance(source, bytes):
        if into_directory:
            raise ValueError(f"files: content needs the name of a file, but {path} is that of a directory")
        info = tarfile.TarInfo(name)
        info.size, info.mtime = len(source), _TIME_OF_BYTES
        yield info, source
        return
    local = os.fspath(source)
    status = os.stat(local)  # follows a link that the caller has named
    if stat.S_ISDIR(status.st_mode):
        yield from _tree(name, local, status)
    elif not stat.S_ISREG(status.st_mode):
        raise ValueError(f"files: {local} is neither a regular file nor a directory")
    elif into_directory:
        yield _info(posixpath.join(name, os.path.basename(local)), status), local
    else:
        info = _info(name, status)
        info.pax_headers = {"ECS.name": os.path.basename(local)}  # in case the path is a directory of the image
        yield info, local


def _tree(name: str, local: str, status: os.stat_result) -> Iterator[tuple[tarfile.TarInfo, str]]:
    """Yield an entry and all below it. Links are sent as links, so that they can't bring in other local files."""
    _interrupt.check()
    info = _info(name or ".", status)
    if stat.S_ISLNK(status.st_mode):
        info.type, info.linkname = tarfile.SYMTYPE, os.readlink(local).replace(os.sep, "/")
        yield info, local
    elif stat.S_ISREG(status.st_mode):
        yield info, local
    elif stat.S_ISDIR(status.st_mode) and not getattr(status, "st_reparse_tag", 0):  # not a junction of Windows
        info.type = tarfile.DIRTYPE
        info.mode |= status.st_mode & stat.S_ISVTX
        yield info, local
        for child in sorted(os.listdir(local)):
            below = os.path.join(local, child)
            yield from _tree(posixpath.join(name, child), below, os.lstat(below))
    else:
        warnings.warn(f"{local} is not sent, because it is not a file, a directory or a symbolic link")


def _info(name: str, status: os.stat_result) -> tarfile.TarInfo:
    info = tarfile.TarInfo(name)
    # Windows does not know which files are executable, so all are, as in docker build.
    info.mode = 0o755 if os.name == "nt" else status.st_mode & 0o777
    info.size = status.st_size if stat.S_ISREG(status.st_mode) else 0
    mtime: Any = status.st_mtime  # make compares the fractions of a second, but older type stubs allow only an int
    info.mtime = mtime
    return info
