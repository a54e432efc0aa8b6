"""Prints docs/reference/python.md, from the signatures and docstrings of the package's public names.

It quotes the source, because `inspect` and `ast.unparse` format annotations differently in each version of Python.
"""

from __future__ import annotations

import ast
import re
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import ecs

HEAD = """# Python reference

<!-- `make reference` writes this page from the docstrings in proto/python/ecs. Change them, not the page. -->

This page describes every public name of the package `ecs`. [The Python client](../clients/python.md) has examples."""

# The modules whose public names each section describes.
SECTIONS = {
    "The client": ["_client", "_login", "_stored_secrets", "_identity"],
    "Options": ["_options"],
    "Tasks": ["_task", "_result"],
    "Batches": ["_batch", "_items", "_table", "_template", "_failures", "_schedule"],
    "Sandboxes": ["_sandbox", "_command", "_code", "_network", "_images"],
    "asyncio": ["_async"],
    "Errors": ["_errors"],
}
# These aliases are not exported, but signatures use them.
ALIASES = ["Duration", "Size", "LocalPath", "Argument", "Files"]
# These names come first in their sections.
LEADING = ["TaskOptions", "Task", "Batch", "Sandbox", "AsyncClient"]


class Definition(NamedTuple):
    """A class, function or variable with its docstring."""

    name: str
    node: ast.stmt
    doc: str


def definitions(body: Sequence[ast.stmt]) -> Iterator[Definition]:
    """Yield what a module or class defines, including the attributes that `__init__` sets."""
    for node, following in zip(body, [*body[1:], None]):
        if isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)):
            yield Definition(node.name, node, ast.get_docstring(node) or "")
            if node.name == "__init__":
                yield from (each for each in definitions(node.body) if each.doc)
        elif isinstance(node, (ast.Assign, ast.AnnAssign)):
            target = node.targets[0] if isinstance(node, ast.Assign) else node.target
            doc = ""
            if isinstance(following, ast.Expr) and isinstance(following.value, ast.Constant):
                doc = " ".join(str(following.value.value).split())
            yield Definition(ast.unparse(target).removeprefix("self."), node, doc)


class Module:
    """Describes the names of one module as paragraphs of Markdown."""

    def __init__(self, name: str) -> None:
        self.source = Path(ecs.__file__).with_name(name + ".py").read_text(encoding="utf-8")
        self.names = {each.name: each for each in definitions(ast.parse(self.source).body)}

    def describe(self, name: str) -> Iterator[str]:
        _, node, doc = self.names[name]
        yield f"### {name}"
        if isinstance(node, ast.ClassDef):
            yield from self._class(node, doc)
        elif isinstance(node, ast.FunctionDef):
            yield from (self._signature(node), doc)
        else:
            yield from (f"`{self._quote(node)}`", doc)

    def _class(self, cls: ast.ClassDef, doc: str) -> Iterator[str]:
        members = list(definitions(cls.body))
        for base in (self.names[name] for name in map(self._quote, cls.bases) if name in self.names):
            if not base.name.startswith("_"):
                yield f"Extends {link(base.name)}."
            elif isinstance(base.node, ast.ClassDef):
                members[:0] = definitions(base.node.body)
        attributes, methods = [], []
        for name, node, text in members:
            if isinstance(node, ast.FunctionDef) and (cls.name, name) == ("Client", "__init__"):
                yield self._signature(node)  # the other classes with a constructor are returned by methods
            if name.startswith("_") or re.fullmatch(r"See `[\w.]+`\.", text):
                continue
            if isinstance(node, ast.FunctionDef) and "property" in map(self._quote, node.decorator_list):
                attributes.append(f"- **`{name}`** (`{self._quote(node.returns)}`): {text}")
            elif isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
                methods += [f"#### {cls.name}.{name}", self._signature(node), text]
            elif isinstance(node, ast.AnnAssign):
                attributes.append(f"- **`{name}`** (`{self._quote(node.annotation)}`)" + (text and f": {text}"))
            elif text:
                attributes.append(f"- **`{name}`**: {text}")
        yield from (doc, "\n".join(attributes), *methods)

    def _signature(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> str:
        header = textwrap.dedent("\n".join(self.source.split("\n")[node.lineno - 1:node.body[0].lineno - 1]))
        return "```python\n" + re.sub(r"\bself\b(?!:),?\s*", "", header).removesuffix(":") + "\n```"

    def _quote(self, node: ast.AST | None) -> str:
        return (ast.get_source_segment(self.source, node) or "") if node else ""


def link(heading: str) -> str:
    return f"[`{heading}`](#{heading.lower()})"


def page() -> str:
    index, paragraphs, missing = [], [], {*ecs.__all__, *ALIASES}
    for title, modules in SECTIONS.items():
        found = [(module, name) for module in map(Module, modules) for name in module.names if name in missing]
        found.sort(key=lambda each: each[1] not in LEADING)
        index.append(f"- **{title}:** " + ", ".join(link(name) for _, name in found))
        paragraphs.append(f"## {title}")
        for module, name in found:
            paragraphs += module.describe(name)
            missing.remove(name)
    if missing:
        raise SystemExit(f"add the modules of {sorted(missing)} to SECTIONS")
    return "\n\n".join(filter(None, [HEAD, "\n".join(index), *paragraphs]))


if __name__ == "__main__":
    print(page())
