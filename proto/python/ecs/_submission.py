"""Checks all inputs of a batch, and then submits it with its files."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import IO, Any

from . import _interrupt
from ._batch import IN_MEMORY, MOST_BATCH_FILES, STORE_WITHIN, Batch, pass_on_warning
from ._endpoint import Request
from ._errors import InvalidRequest
from ._fixed import refuse_columns
from ._folders import Folders
from ._frame import as_rows
from ._item_files import ItemFiles
from ._items import Input, all_columns, each_input
from ._kept import KeptColumns
from ._mistakes import Mistakes
from ._options import MOST_REQUEST_BYTES, Argument, BatchOptions, Files, content, encode, task_request, variables
from ._owning import owning
from ._pace import pace_members
from ._pack import Archive, list_entries
from ._runs import continued_run
from ._table import Row, Table
from ._template import PlannedItem, Template
from ._transport import Transport, key_header

_MOST_ITEMS = 1_000_000
_MOST_BYTES = 1 << 30
_LONGEST_NAME = 4096  # a longer input is data, which should not be sent twice
_LABELS = frozenset(("name", "cells", "line"))  # the members without which an item runs too


class Submission:
    """A batch on its way to the cluster. It has to be closed."""

    def __init__(
        self, image: str, command: Sequence[Argument], parallel: int | None, options: BatchOptions, folders: Folders
    ) -> None:
        self._task = task_request(image, command, options, BatchOptions)
        self._head = pace_members(parallel, self._task.pop("rate", None), self._task.pop("halt", None))
        self._head.update({name: self._task.pop(name) for name in ("webhook", "name") if name in self._task})
        if self._head.get("name") == "":
            raise ValueError("name is empty: give the batch a name, or leave out the option")
        self._keeps_columns = self._task.pop("keep_columns", False)
        self._mistakes = Mistakes(self._task.pop("as_is", False))
        self._kept: KeptColumns | None = None
        self._dispensable = frozenset(["line"]) if folders.paths else _LABELS  # downloads are named after the others
        for path in folders.paths:  # the cluster refuses outputs that lie inside each other
            outputs = self._task.get("outputs", [])
            if not any(_is_within(path, kept) for kept in outputs):
                self._task["outputs"] = [kept for kept in outputs if not _is_within(kept, path)] + [path]
        self._files: Files = options.get("files") or {}
        self._table_path = ""
        self._folders = folders
        self._lines: IO[bytes] = tempfile.SpooledTemporaryFile(IN_MEMORY)
        self._item_files = ItemFiles()
        self._count = 0
        self._needed_bytes = 0  # of the lines, without the names and cells that the batch can do without

    def close(self) -> None:
        """Remove the temporary files."""
        self._lines.close()
        self._item_files.close()

    def read(self, inputs: Iterable[Input], placeholder: str, each: Callable[[PlannedItem], None] | None = None) -> int:
        """Make an item of each input, and return their number. An error names the input."""
        self._table_path = inputs.path if isinstance(inputs, Table) else ""
        inputs = as_rows(inputs, self._task, self._mistakes)
        values = _interrupt.foreign(each_input(inputs, self._task.get("command", ()), self._mistakes))
        first = list(itertools.islice(values, 1))
        if self._keeps_columns:
            self._kept = KeptColumns(all_columns(inputs) or (), self._task.get("secret_env", ()))
        if not first:
            self._files = {}
            return 0
        if self._kept and isinstance(first[0], Mapping):
            self._kept.check_secrets(first[0])
        template = Template(
            self._task, self._files, placeholder, first[0], inputs, self._folders.columns, self._mistakes
        )
        refuse_columns(self._head, template.columns, self._mistakes)
        self._task, self._files = template.task, template.files
        if pattern := template.item_pattern():
            self._head["item_pattern"] = pattern
        if (size := len(encode(self._task))) > MOST_REQUEST_BYTES:
            raise ValueError(
                f"the command and the options have {size} bytes, but may have at most 256 KiB: "
                "send large input with the option files, not as stdin, arguments or variables"
            )
        for value in itertools.chain(first, values):
            item = self._add(template, value)
            if self._count > _MOST_ITEMS or self._needed_bytes > _MOST_BYTES:
                raise ValueError(f"a batch may have at most {_MOST_ITEMS} items and 1 GiB: split the inputs")
            if each:
                each(item)
        return self._count

    def check_files(self) -> None:
        """Raise an error if one of the files for all items is missing."""
        list_entries(self._files)

    def sources(self) -> Iterator[tuple[str, bool]]:
        """Yield the local paths that the batch reads, and whether each is read only after the submission."""
        if self._table_path:
            yield self._table_path, False
        for index, files in enumerate(itertools.chain([self._files], self._item_files.all())):
            yield from ((os.fsdecode(each), index > 0) for each in files.values() if not isinstance(each, bytes))

    def send(self, transport: Transport, key: str | None) -> Batch:
        """Return the batch when the cluster has all of it."""
        headers = {"Content-Type": "application/x-ndjson", **key_header(key)}
        large_files = self.announce_files()
        self._folders.admit(lambda: continued_run(transport, key), self.sources())
        self._folders.create()
        record = self._post(transport, headers, without=frozenset())
        batch = Batch(transport, record["id"])
        batch._missing_files_key = headers["Idempotency-Key"]
        with owning(batch, keep=key is not None):
            self._folders.begin(batch.id, key)  # only now, so that a refused batch deletes nothing
            pass_on_warning(record)
            if record.get("state") != "finished":
                is_awaited = record.get("state") == "uploading"
                self.send_files(batch, large_files if is_awaited else None, record.get("item_files_stored", 0))
        batch._missing_files_key = None
        return batch

    def send_files(self, batch: Batch, large_files: Archive | None, first: int) -> bool:
        """Send the files for all items, and those of the items from `first` on. Return False if the batch has ended."""
        if large_files and not batch._upload("/files", {}, "application/x-tar", large_files.file):
            return False
        return not self._item_files.count or self._item_files.send(batch, first, self._count)

    def _add(self, template: Template, value: Input) -> PlannedItem:
        index = self._count
        try:
            item = template.item(value)
            secrets, args = template.secrets_of(value), item.command[len(template.command):]
            members, labels = _members(item, args, secrets), _labels(item, args)
            if self._kept and isinstance(value, Mapping):
                members["row"] = self._kept.row(value)
            if isinstance(value, Row) and value.line:
                labels["line"] = value.line
            members.update({name: labels.pop(name) for name in list(labels) if name not in self._dispensable})
            needed, line = _lines(members, labels)
            item.secret_env = tuple(secrets)
            if self._folders.paths:
                item.download = self._folders.places(index, item.name, item.cells)
            if item.files:
                self._item_files.add(index, item.files)
        except OSError as error:
            raise OSError(error.errno, f"inputs[{index}]: {error.strerror}", error.filename) from None
        except (TypeError, ValueError) as error:
            raise (TypeError if isinstance(error, TypeError) else ValueError)(f"inputs[{index}]: {error}") from None
        self._lines.write(line if self._lines.tell() <= _MOST_BYTES else needed)
        self._needed_bytes += len(needed)
        self._count += 1
        return item

    def announce_files(self) -> Archive | None:
        """Describe the files in the request, and return those for all items if they do not fit into it."""
        files = Archive(self._files) if self._files else None
        if files:
            self._task["files_digest"] = files.digest
            if tar := files.compressed(MOST_BATCH_FILES):
                self._task["files_tar"], files = content(tar), None
            else:
                self._task["await_files"] = True  # a cluster without an object store refuses this, and names the remedy
        if self._item_files.count:
            self._head["item_files"] = True
            self._item_files.digest.update(self._task.get("files_digest", "").encode())
            self._task["files_digest"] = "sha256:" + self._item_files.digest.hexdigest()
        return files

    @contextlib.contextmanager
    def body(self, more: Mapping[str, object], without: Collection[str] = ()) -> Iterator[IO[bytes]]:
        """Return the request's body, with `more` members in its first line, and `without` some in the items."""
        head: dict[str, object] = {"task": self._task, **self._head, **more}
        if self._kept and self._kept.names:
            head["columns"] = self._kept.names
        with tempfile.SpooledTemporaryFile(IN_MEMORY) as body:
            body.write(encode(head) + b"\n")
            if body.tell() + self._lines.seek(0, os.SEEK_END) > _MOST_BYTES:
                without = self._dispensable
            self._lines.seek(0)
            if without:
                for line in self._lines:
                    members = {name: value for name, value in json.loads(line).items() if name not in without}
                    body.write(encode(members) + b"\n")
            else:
                shutil.copyfileobj(self._lines, body)
            yield body

    def drop_refused_pattern(self, error: InvalidRequest) -> bool:
        """Leave out the items' pattern if a cluster of an earlier release has refused it, and return whether it has."""
        is_refused = any(fault.get("pointer") == "/item_pattern" for fault in error.errors)
        return is_refused and self._head.pop("item_pattern", None) is not None

    def _post(self, transport: Transport, headers: dict[str, str], without: frozenset[str]) -> dict[str, Any]:
        try:
            with self.body({}, without) as body:
                return transport.submit(Request("POST", "/v2/batches", {}, headers, body, STORE_WITHIN))
        except InvalidRequest as error:
            faults = {re.sub(r"^/items/\d+/", "", f.get("pointer", "")): f.get("detail", "") for f in error.errors}
            for member, option in {"secret_env": "secret_env", "/name": "name", "/columns": "keep_columns"}.items():
                if faults.get(member, "").startswith("is not a known member"):
                    error.args = (f"{option}: the cluster is too old for this use of the option: upgrade it",)
                    raise
            # A cluster of an earlier release runs the same batch without the labels that it does not know.
            unknown = self._dispensable.intersection(faults) - without
            if not self.drop_refused_pattern(error) and not unknown:
                raise
        return self._post(transport, headers, without | unknown)


def _is_within(path: str, directory: str) -> bool:
    return f"{path}/".startswith(directory.rstrip("/") + "/")


def _members(item: PlannedItem, args: list[str], secrets: Mapping[str, str]) -> dict[str, object]:
    members: dict[str, object] = {"args": args}
    if item.env:
        members["env"] = variables(item.env)
    if secrets:
        members["secret_env"] = variables(secrets)
    if item.stdin is not None:
        members["stdin"] = content(item.stdin)
    return members


def _labels(item: PlannedItem, args: list[str]) -> dict[str, object]:
    labels: dict[str, object] = {"cells": item.cells} if item.cells else {}
    if item.name != " ".join(args):  # readers take the arguments for a missing name
        if item.name:
            labels["name"] = item.name[:_LONGEST_NAME]
        elif not item.cells:  # the cluster drops an empty name, but returns an empty cell
            labels["cells"] = {"": ""}
    return labels


def _lines(members: dict[str, object], labels: dict[str, object]) -> tuple[bytes, bytes]:
    """Return the shortest line of the request that will do for an item, and that with its labels if they fit."""
    bare = encode(members) + b"\n"
    labelled = bare[:-2] + b"," + encode(labels)[1:] + b"\n" if labels else bare
    if len(bare) > MOST_REQUEST_BYTES:
        raise ValueError(
            f"the item has {len(bare)} bytes in the request, but may have at most 256 KiB, or about 190 KiB of "
            'bytes: send large data as a file, with ecs.Item(files={"/in": data})'
            + (", or leave out keep_columns" if "row" in members else "")
        )
    return bare, labelled if len(labelled) <= MOST_REQUEST_BYTES else bare
