"""Unpacks the files that a task has left. They are hostile, so `tarfile` only reads them, and never writes.

Nothing is written outside the destination or through a link in it, and no link that leads out is created.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import re
import shutil
import tarfile
import tempfile

# Names that Windows takes for a device, a drive, a stream, a path, or another name.
_SPECIAL_ON_WINDOWS = re.compile(r"(?i)^(con|prn|aux|nul|conin\$|conout\$|(com|lpt)[0-9¹²³]) *(\.|$)|[\\:]|[. ]$")


def parts_of(path: str) -> list[str]:
    """Return the names of which a path in the container consists."""
    return [part for part in path.split("/") if part not in ("", ".")]


def extract(tar: tarfile.TarFile, path: str, to: str) -> list[str]:
    """Copy the file `path`, or the contents of that directory, to `to`. Return a line for all that was left out."""
    top = parts_of(path)
    members = [(member, parts[len(top):]) for member in tar if (parts := parts_of(member.name))[:len(top)] == top]
    if not members:
        return [f"{path} is not among the task's outputs"]
    if top and len(members) == 1 and not members[0][1] and not members[0][0].isdir():
        if members[0][0].issym():
            return [f"{path} is a link to something that is not copied"]
        if to.endswith(("/", os.sep)) or os.path.isdir(to) and not os.path.islink(to):
            return _Tree(tar, top[:-1], to).fill([(members[0][0], top[-1:])])
        return _Tree(tar, top[:-1], os.path.dirname(to) or ".").fill([(members[0][0], [os.path.basename(to)])])
    if os.path.islink(to):  # an earlier task may have left it
        return [f"{to} is a link; write '{to}/' if the files are meant to go where it leads"]
    return _Tree(tar, top, to).fill([(member, parts) for member, parts in members if parts])


class _Tree:
    """A local directory that stands for the directory `top` of the container."""

    def __init__(self, tar: tarfile.TarFile, top: list[str], root: str) -> None:
        os.makedirs(root, exist_ok=True)
        self._tar = tar
        self._top = top
        self._root = os.path.realpath(root)
        self._regular = {member.name: member for member in tar if member.isreg() and not member.issparse()}
        self._written: dict[str, str] = {}  # the local paths of regular members, for hard links
        self._directories: list[tuple[str, tarfile.TarInfo]] = []
        self._links: list[tuple[str, tarfile.TarInfo]] = []

    def fill(self, members: list[tuple[tarfile.TarInfo, list[str]]]) -> list[str]:
        """Write each member at its path below the root, and return a line for each that was left out."""
        problems = []
        for member, parts in sorted(members, key=lambda entry: entry[0].issym()):  # links come last
            try:
                self._add(member, parts)
            except (OSError, ValueError, OverflowError) as error:
                problems.append(f"{'/' + member.name!r} was not copied: {error}")
        # A link that looks harmless may still lead out through one that was in the destination before.
        for local, member in [link for link in self._links if not self._is_inside(link[0])]:
            if os.path.islink(local):
                os.unlink(local)
                problems.append(f"{'/' + member.name!r} was not copied: it is a link that leads out of the destination")
        for local, member in reversed(self._directories):
            with contextlib.suppress(OSError, ValueError, OverflowError):
                os.chmod(local, member.mode & 0o777 | 0o700)  # the next download must be able to write into it
                os.utime(local, (member.mtime, member.mtime))
        return problems

    def _is_inside(self, local: str) -> bool:
        try:
            return os.path.commonpath([self._root, os.path.realpath(local)]) == self._root
        except (OSError, ValueError, RecursionError):
            return False

    def _add(self, member: tarfile.TarInfo, parts: list[str]) -> None:
        _check_names(parts)
        if member.isdir():
            existed = os.path.isdir(os.path.join(self._root, *parts))
            local = self._directory(parts)
            if not existed:
                self._directories.append((local, member))
            return
        directory = self._directory(parts[:-1])
        local = os.path.join(directory, parts[-1])
        # The entry is made under another name, because renaming replaces a link instead of following it.
        with tempfile.TemporaryDirectory(prefix=".ecs-", dir=directory) as scratch:
            new = os.path.join(scratch, "new")
            if member.issym():
                os.symlink(self._link_target(member.linkname, parts), new)
                os.replace(new, local)
                self._links.append((local, member))
            else:
                source = self._write(member, new)
                os.replace(new, local)
                self._written.setdefault(source, local)

    def _directory(self, parts: list[str]) -> str:
        """Return the path of a directory below the root, after making sure that it contains no link."""
        local = self._root
        for part in parts:
            local = os.path.join(local, part)
            if os.path.islink(local):
                os.unlink(local)
            if not os.path.isdir(local):
                os.mkdir(local)
            elif os.name == "nt" and not self._is_inside(local):
                raise ValueError("a junction in its path leads out of the destination")
        return local

    def _write(self, member: tarfile.TarInfo, new: str) -> str:
        """Create a regular file or a hard link, and return the name of the member that has its content."""
        source = self._regular.get(member.linkname if member.islnk() else member.name)
        data = self._tar.extractfile(source) if source else None
        if source is None or data is None:
            raise ValueError("it is not a regular file, a directory or a link to one of the outputs")
        if member.islnk() and source.name in self._written:  # copies could fill the disk
            os.link(self._written[source.name], new)
            return source.name
        with open(new, "xb") as file:
            shutil.copyfileobj(data, file)
        os.utime(new, (source.mtime, source.mtime))
        os.chmod(new, source.mode & 0o777)
        return source.name

    def _link_target(self, target: str, parts: list[str]) -> str:
        """Return a relative target that goes up only at its beginning, and never above the root."""
        here = self._top + parts[:-1]
        there = [] if target.startswith("/") else list(here)
        for part in parts_of(target):
            if part != "..":
                there.append(part)
            elif there:
                there.pop()
            else:
                raise ValueError("it is a link that leads out of the destination")
        if there[:len(self._top)] != self._top:
            raise ValueError("it is a link that leads out of the destination")
        _check_names(there[len(self._top):])
        return posixpath.relpath("/" + "/".join(there), "/" + "/".join(here)).replace("/", os.sep)


def _check_names(parts: list[str]) -> None:
    for part in parts:
        if part == ".." or os.name == "nt" and _SPECIAL_ON_WINDOWS.search(part):
            raise ValueError(f"the name {part!r} is not allowed")
