"""The files that the items of a batch have of their own."""

from __future__ import annotations

import hashlib
import itertools
import pickle
import tempfile
import uuid
from collections.abc import Iterator
from typing import IO

from ._batch import IN_MEMORY, Batch
from ._options import Files
from ._pack import Entry, list_entries, write_tar

_UPLOAD_BYTES = 32 << 20
_MOST_ITEMS_PER_UPLOAD = 10_000


class ItemFiles:
    """Lists the files of each item in a temporary file, and packs them only when their turn comes.

    `digest` has the sizes and times of local files instead of their content, so that none is read twice.
    """

    def __init__(self) -> None:
        self.count = 0  # of the items that have files
        self.digest = hashlib.sha256()
        self._list = tempfile.SpooledTemporaryFile(IN_MEMORY)

    def close(self) -> None:
        """Remove the list."""
        self._list.close()

    def add(self, index: int, files: Files) -> None:
        """Note the files of an item, or raise OSError if one can't be read."""
        for info, source in list_entries(files):
            mode = info.mode & 0o777  # without the sticky bit, as in write_tar
            self.digest.update(ascii((index, info.name, mode, info.linkname, info.size, info.mtime)).encode())
            if isinstance(source, bytes):
                self.digest.update(source)
            elif info.isreg():
                open(source, "rb").close()
                self.digest.update(ascii(source).encode())
        pickle.dump((index, files), self._list)
        self.count += 1

    def all(self) -> Iterator[Files]:
        """Yield the files of each item that has any."""
        return itertools.islice(filter(None, self._of_each_item()), self.count)

    def send(self, batch: Batch, first: int, items: int) -> bool:
        """Send the files of the items from `first` on. Return False if the batch ends before that."""
        boundary = uuid.uuid4().hex
        tars = map(list_entries, itertools.islice(self._of_each_item(), first, items))
        entries = next(tars, None)
        while entries is not None:
            with tempfile.TemporaryFile() as body:
                count = 0
                while entries is not None and (count == 0 or _has_room(body, count, entries)):
                    body.write(f'--{boundary}\r\nContent-Disposition: form-data; name="tar"\r\n\r\n'.encode())
                    write_tar(body, entries)
                    body.write(b"\r\n")
                    count, entries = count + 1, next(tars, None)
                body.write(f"--{boundary}--\r\n".encode())
                media_type = f"multipart/form-data; boundary={boundary}"
                if not batch._upload("/item-files", {"first": str(first)}, media_type, body):
                    return False
            first += count
        return True

    def _of_each_item(self) -> Iterator[Files]:
        self._list.seek(0)
        following = 0
        for _ in range(self.count):
            index, files = pickle.load(self._list)
            yield from itertools.repeat({}, index - following)
            yield files
            following = index + 1
        yield from itertools.repeat({})


def _has_room(body: IO[bytes], count: int, entries: list[Entry]) -> bool:
    return count < _MOST_ITEMS_PER_UPLOAD and body.tell() + sum(info.size for info, _ in entries) <= _UPLOAD_BYTES
