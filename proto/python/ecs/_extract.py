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
from collections.abc import Iterator

from ._tar import Source, has_content, read
from ._transport import store

# Names that Windows refuses, or takes for a device, a drive, a stream, a path, or another name.
_SPECIAL_ON_WINDOWS = re.compile(
    r'(?i)[\x00-\x1f\\:<>"|?*]|[. ]$|^(con|prn|aux|nul|conin\$|conout\$|(com|lpt)[0-9¹²³]) *(\.|$)'
)


def parts_of(path: str) -> list[str]:
    """Return the names of which a path in the container consists."""
    return [part for part in path.split("/") if part not in ("", ".")]


def beside(to: str) -> str:
    """Return the directory for temporary files that are to become `to`, or to go into it."""
    directory = os.path.dirname(to) if os.path.islink(to) else to
    while directory != os.path.dirname(directory) and not os.path.isdir(directory):
        directory = os.path.dirname(directory)
    return directory or "."


def extract(source: Source, path: str, to: str, below: str = "", arrived: list[str] | None = None) -> list[str]:
    """Copy the file `path`, or the contents of that directory, to `to`. Return a line for all that was left out.

    The names in the tar are relative to the directory `below`. The files wait beside their destination, so
    that each is written once, and none is replaced before all of the tar was checked. `arrived` gets the local paths.
    """
    with tempfile.TemporaryDirectory(prefix=".ecs-", dir=beside(to)) as directory:
        stage = _Stage(directory, source, parts_of(path), below)
        problems = _place(stage, path, to)
        if arrived is not None:
            arrived += stage.arrived
        return problems


class _Stage:
    """The members of a tar at or below `top`, with the content of its files in a directory."""

    def __init__(self, directory: str, source: Source, top: list[str], below: str) -> None:
        self._directory = directory
        self.arrived: list[str] = []  # the local paths of the members that were placed

        def keep(member: tarfile.TarInfo, content: Iterator[bytes]) -> None:
            if below:  # absolute links are resolved against the whole paths in the container
                member.name = f"{below}/{member.name}".lstrip("/")
                if member.islnk():
                    member.linkname = f"{below}/{member.linkname}".lstrip("/")
            if has_content(member) and parts_of(member.name)[:len(top)] == top:
                self._write(member, content)

        every = read(source, keep)
        named = ((member, parts_of(member.name)) for member in every)
        self.members = [(member, parts[len(top):]) for member, parts in named if parts[:len(top)] == top]
        self._regular = {member.name: member for member in every if has_content(member)}
        linked = (self.file_of(member) for member, _ in self.members if member.islnk())
        if outside := {file.offset for file in linked if file and not os.path.exists(self.path(file))}:
            read(source, lambda member, content: self._write(member, content) if member.offset in outside else None)

    def file_of(self, member: tarfile.TarInfo) -> tarfile.TarInfo | None:
        """Return the member that has the content of a regular file or a hard link."""
        return self._regular.get(member.linkname) if member.islnk() else member if has_content(member) else None

    def path(self, file: tarfile.TarInfo) -> str:
        """Return where the content of a file is. The task has no say in that name."""
        return os.path.join(self._directory, str(file.offset))

    def _write(self, file: tarfile.TarInfo, content: Iterator[bytes]) -> None:
        with open(self.path(file), "xb") as to:
            for block in content:
                store(to, block)


def _place(stage: _Stage, path: str, to: str) -> list[str]:
    top, members = parts_of(path), stage.members
    if not members:
        return [f"{path} is not among the task's outputs"]
    if top and len(members) == 1 and not members[0][1] and not members[0][0].isdir():
        if members[0][0].issym():
            return [f"{path} is a link to something that is not copied"]
        if to.endswith(("/", os.sep)) or os.path.isdir(to) and not os.path.islink(to):
            return _Tree(stage, top[:-1], to).fill([(members[0][0], top[-1:])])
        return _Tree(stage, top[:-1], os.path.dirname(to) or ".").fill([(members[0][0], [os.path.basename(to)])])
    if os.path.islink(to):  # an earlier task may have left it
        return [f"{to} is a link; write '{to}/' if the files are meant to go where it leads"]
    stage.arrived.append(os.path.realpath(to))
    return _Tree(stage, top, to).fill([(member, parts) for member, parts in members if parts])


class _Tree:
    """A local directory that stands for the directory `top` of the container."""

    def __init__(self, stage: _Stage, top: list[str], root: str) -> None:
        os.makedirs(root, exist_ok=True)
        self._stage = stage
        self._top = top
        self._root = os.path.realpath(root)
        self._written: dict[int, str] = {}  # the local paths of regular members by their offsets, for hard links
        self._directories: list[tuple[str, tarfile.TarInfo]] = []
        self._links: list[tuple[str, tarfile.TarInfo]] = []

    def fill(self, members: list[tuple[tarfile.TarInfo, list[str]]]) -> list[str]:
        """Write each member at its path below the root, and return a line for each that was left out."""
        problems = []
        for member, parts in sorted(members, key=lambda entry: entry[0].issym()):  # links come last
            try:
                self._add(member, parts)
                self._stage.arrived.append(os.path.join(self._root, *parts))
            except (OSError, ValueError, OverflowError) as error:
                problems.append(f"{'/' + member.name!r} was not copied: {error}")
        # A link that looks harmless may still lead out through one that was in the destination before.
        for local, member in [link for link in self._links if not self._is_inside(link[0])]:
            if os.path.islink(local):
                os.unlink(local)
                problems.append(f"{'/' + member.name!r} was not copied: it is a link that leads out of the destination")
        for local, member in reversed(self._directories):
            with contextlib.suppress(OSError, ValueError, OverflowError):
                os.chmod(local, member.mode & 0o1777 | 0o700)  # the next download must be able to write into it
                os.utime(local, (member.mtime, member.mtime))
        return problems

    def _is_inside(self, local: str) -> bool:
        try:
            return os.path.commonpath([self._root, os.path.realpath(local)]) == self._root
        except (OSError, ValueError, RecursionError):
            return False

    def _add(self, member: tarfile.TarInfo, parts: list[str]) -> None:
        check_names(parts)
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
                with contextlib.suppress(NotImplementedError, OSError, ValueError, OverflowError):  # as on Windows
                    os.utime(new, (member.mtime, member.mtime), follow_symlinks=False)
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

    def _write(self, member: tarfile.TarInfo, new: str) -> int:
        """Create a regular file or a hard link, and return the offset of the member that has its content."""
        source = self._stage.file_of(member)
        if source is None:
            raise ValueError("it is not a regular file, a directory or a link to one of the outputs")
        if source.offset in self._written:  # copies could fill the disk
            os.link(self._written[source.offset], new)
            return source.offset
        shutil.move(self._stage.path(source), new)  # copies if another file system is mounted there
        os.utime(new, (source.mtime, source.mtime))
        os.chmod(new, source.mode & 0o777)
        return source.offset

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
        check_names(there[len(self._top):])
        return posixpath.relpath("/" + "/".join(there), "/" + "/".join(here)).replace("/", os.sep)


def check_names(parts: list[str]) -> None:
    """Raise ValueError if an element of a path would not name an entry of its directory."""
    for part in parts:
        if part == ".." or os.name == "nt" and _SPECIAL_ON_WINDOWS.search(part):
            raise ValueError(f"the name {part!r} is not allowed")
