"""Divides a command, its variables and its files into what all items share, and what each has of its own."""

from __future__ import annotations

import dataclasses
import os
import posixpath
import warnings
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from ._fixed import refuse_columns
from ._items import Input, Item, all_columns, cell_text, check_fields, row_of
from ._mistakes import Mistakes
from ._options import Files, LocalPath, argument, strings
from ._pack import checked_files
from ._pattern import Pattern, find_column, for_cells, for_input, for_secret, listed
from ._scripts import Scripts
from ._secrets import Secrets
from ._table import Row


@dataclasses.dataclass
class PlannedItem:
    """The command that one input would run, as `Client.dry_run` returns it.

    `env`, `stdin` and `files` have only the item's own values, and not the values that all items share.
    `secret_env` has only the names of the item's own secret variables.
    """

    name: str
    command: list[str]
    cells: Mapping[str, str]
    env: Mapping[str, str]
    stdin: str | bytes | None
    files: Files
    download: Mapping[str, str] = dataclasses.field(default_factory=dict)
    secret_env: Sequence[str] = ()


class Template:
    """Makes an item of each input. `task` and `files` are what the items share.

    The first input decides whether words have the placeholder or columns. `keep` names additional columns to keep.
    """

    def __init__(
        self, task: dict[str, Any], files: Files, placeholder: str, first: Input, inputs: Iterable[Input],
        keep: Sequence[str], mistakes: Mistakes,
    ) -> None:
        self._placeholder, self._mistakes = placeholder, mistakes
        self.columns: list[str] | None = None
        self._searched = ""  # says where a column was looked for, if not in all rows
        if isinstance(first, Mapping):
            self.columns = all_columns(inputs)
            if self.columns is None:
                self.columns, self._searched = all_columns([first]), " in the first row"
        self._used: dict[str, None] = {}  # the columns, in the order of their first use
        self._secrets = Secrets(task.get("secret_env", ()), self.columns)
        texts = [*task.get("command", ()), *task.get("env", ()), *_local_paths(files)]
        self._secrets.check_header(first, texts, mistakes)
        refuse_columns(task, self.columns, mistakes)

        # The cluster can only append arguments, so each item gets the command from the first place on as its own.
        words = [self._parse(word) for word in task.get("command", ())]
        first_own = next((i for i, word in enumerate(words) if word.names), len(words))
        self.command, self._words = [word.fill({}) for word in words[:first_own]], words[first_own:]
        self.task = {**task, "command": self.command}
        if not self.command:
            del self.task["command"]  # the cluster refuses an empty one

        self._env: dict[str, Pattern] = {}
        if self.columns is not None and "env" in task:
            self._divide_env(task["env"])
        self.files: dict[str, bytes | LocalPath] = {}
        self._files: list[tuple[Pattern, Pattern | bytes | LocalPath]] = []
        self._divide_files(checked_files(files))

        if self._secrets.own:
            self.task["secret_env"] = self._secrets.shared
        self._secrets.check_shown([*self._used, *keep])

        if self.columns is not None and not self._used and not self._secrets.own:
            raise ValueError(
                "the inputs are dictionaries, but no {column} stands in the command, env, secret_env or files: "
                f"the columns are {listed(self.columns)}"
            )
        self._used.update(dict.fromkeys(keep))
        if self.columns is None:
            check_fields(first, [text for word in words for text in word.texts], mistakes)
        if self.columns is None and placeholder and not self._words:
            for variable in task.get("env", ()):
                mistakes.check_unfilled(variable.partition("=")[2], placeholder)
            mistakes.check_unfilled(task.get("stdin", {}).get("data", "").partition("\n")[0], placeholder)
        words = [for_input(word, "") for word in task.get("entrypoint", ())] + words
        mistakes.check_command(words, is_table=self.columns is not None)
        self._scripts = self._inspect(words, first)

    def _inspect(self, words: list[Pattern], first: Input) -> Scripts:
        """Find the code in the command, and refuse a shell's script that would not get its value."""
        appends = not self._words and not self._files and self.columns is None and _has_value_first(first)
        scripts = Scripts(words + [for_input("{}", "{}")] * appends)
        if lost := scripts.lost:
            place = "{" + lost.column + "}" if lost.column else self._placeholder
            safe = [lost.shell, "-c", '... "$1"', "sh", *filter(None, [place])]
            text = f"the first argument after a shell's script is $0, so the script does not get it as $1: write {safe}"
            if lost.expected or not appends:
                raise ValueError(text)
            warnings.warn(text)  # the inputs may only count the items
        return scripts

    def item_pattern(self) -> dict[str, list[str]]:
        """Describe what the items add to the task, so that the cluster can show the whole command."""
        env = [f"{name}={value}" for name, value in self._env.items()]
        return {name: words for name, words in {"args": list(map(str, self._words)), "env": env}.items() if words}

    def item(self, value: Input) -> PlannedItem:
        """Return the item for an input."""
        if isinstance(value, str) and self.columns is None:  # the checks below would double the time for a million
            return self._from_args([value])
        if isinstance(value, Mapping) != (self.columns is not None):
            raise TypeError("either all inputs must be dictionaries, or none")
        if isinstance(value, Mapping):
            return self._from_row(row_of(value))
        if isinstance(value, Item):
            return self._from_item(value)
        if isinstance(value, Iterable) and not isinstance(value, (str, bytes, os.PathLike)):
            return self._from_args(strings(value))
        return self._from_args([argument(value)])

    def secrets_of(self, value: Input) -> Mapping[str, str]:
        """Return the secret variables that the item for an input has of its own."""
        if isinstance(value, Item):
            return value.secret_env
        if self._secrets.own and isinstance(value, Mapping):
            return self._secrets.fill(self._cells(row_of(value), self._secrets.columns))
        return {}

    def _parse(self, word: str) -> Pattern:
        if self.columns is None:
            pattern = for_input(word, self._placeholder)
        else:
            pattern = for_cells(word, self.columns, self._searched)
            self._mistakes.check_strays(word, self.columns)
        self._used.update(dict.fromkeys(pattern.names))
        return pattern

    def _divide_env(self, env: list[str]) -> None:
        values = {name: self._parse(value) for name, value in (variable.split("=", 1) for variable in env)}
        self._env = {name: value for name, value in values.items() if value.names}
        self.task["env"] = [f"{name}={value.fill({})}" for name, value in values.items() if not value.names]

    def _divide_files(self, files: Files) -> None:
        for path, source in files.items():
            # A file may have braces in its own name.
            if isinstance(source, bytes) or os.path.lexists(source):
                self._share(path, source)
            elif (local := self._parse(os.fspath(source))).names:
                self._files.append((self._parse(path), local))
            else:
                self._share(path, local.fill({}))

    def _share(self, path: str, source: bytes | LocalPath) -> None:
        """Give all items the same content. Its path in the container may still have a column."""
        if for_secret(path, self.columns or ()).names:
            self._files.append((self._parse(path), source))
            return
        self.files[path] = source
        if self.columns:
            self._mistakes.check_strays(path, self.columns)

    def _cells(self, row: Mapping[str, object], names: Iterable[str]) -> dict[str, str]:
        cells = {}
        for name in names:
            if (column := find_column(name, row)) is None:
                if find_column(name, self.columns or ()) is None:
                    raise ValueError(f"there is no column {{{name}}}: the columns of this row are {listed(row)}")
                which = f"line {row.line}" if isinstance(row, Row) else "the row"
                raise ValueError(f"{which} lacks {{{name}}}, and has only {listed(row)}: add the cell, even if empty")
            cells[name] = cell_text(row[column])
        return cells

    def _from_row(self, row: Mapping[str, object]) -> PlannedItem:
        cells = self._cells(row, self._used)
        self._scripts.check(cells, self._placeholder)
        command = self.command + [word.fill(cells) for word in self._words]
        env = {name: value.fill(cells) for name, value in self._env.items()}
        return PlannedItem(" ".join(cells.values()), command, cells, env, None, self._own_files(cells))

    def _from_item(self, item: Item) -> PlannedItem:
        planned = self._from_args(strings(item.args))
        planned.env, planned.stdin, planned.files = item.env, item.stdin, {**planned.files, **checked_files(item.files)}
        if item.name is not None:
            planned.name = argument(item.name)
        return planned

    def _from_args(self, args: list[str]) -> PlannedItem:
        text = " ".join(args)
        if self._files and len(args) != 1:
            raise ValueError(f"{self._placeholder} in files stands for one argument, but the input has {len(args)}")
        own = [] if self._words or self._files else args
        for word in self._words:
            if word.is_value and args:
                own += args
            elif word.names and len(args) > 1:
                spelt = word.fill({"": self._placeholder})
                raise ValueError(f"{len(args)} arguments can't be put into the one argument {spelt!r}")
            else:
                own.append(word.fill({"": text if args else self._placeholder}))
        if args:
            self._scripts.check({"": text}, self._placeholder)
        return PlannedItem(text, self.command + own, {}, {}, None, self._own_files({"": text}))

    def _own_files(self, values: Mapping[str, str]) -> dict[str, bytes | LocalPath]:
        files: dict[str, bytes | LocalPath] = {}
        for path, local in self._files:
            _check_below(path, values)
            if not isinstance(local, Pattern):
                files[path.fill(values)] = local
                continue
            if not all(values[name] for name in local.names):  # "data/{}" would send the whole directory
                raise ValueError("files: the value that should name a file is empty")
            _check_below(local, values)
            files[path.fill(values)] = local.fill(values)
        return files


def _has_value_first(value: Input) -> bool:
    """Report whether an input has arguments, and does not begin with a name for a shell's $0."""
    args = value.args if isinstance(value, Item) else value
    if not isinstance(args, (list, tuple)):
        return True
    return bool(args) and not (len(args) > 1 and args[0] in ("sh", "bash", "_", "-", "--", ""))


def _local_paths(files: Files) -> list[str]:
    return [os.fspath(source) for source in checked_files(files).values() if not isinstance(source, bytes)]


def _check_below(pattern: Pattern, values: Mapping[str, str]) -> None:
    """Refuse values that lead out of the directory with which a path begins."""
    directory, slash, _ = pattern.texts[0].replace(os.sep, "/").rpartition("/")
    below = pattern.fill(values)[len(directory):].replace(os.sep, "/").lstrip("/")
    if pattern.names and slash and posixpath.normpath(below).partition("/")[0] == "..":
        raise ValueError(f"files: {pattern.fill(values)!r} leads out of {directory}/")
