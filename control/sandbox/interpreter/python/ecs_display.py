"""Turns values into results. It imports no library itself, because that would slow down code that needs none."""
from __future__ import annotations

import base64
import contextlib
import importlib.machinery
import io
import json
import math
import sys
from typing import Any, Callable

from ecs_channel import Channel
from ecs_events import MAX_BYTES, MAX_FIELDS, utf8

TABLE = "application/vnd.ecs.table+json"
MAX_CELLS = 100_000  # a larger table or list is not converted to JSON, which would take much time and memory
METHODS = {
    "text/html": "_repr_html_", "text/markdown": "_repr_markdown_", "text/latex": "_repr_latex_",
    "image/svg+xml": "_repr_svg_", "image/png": "_repr_png_", "image/jpeg": "_repr_jpeg_",
    "application/pdf": "_repr_pdf_", "application/json": "_repr_json_", "application/javascript": "_repr_javascript_",
}


def is_a(value: object, module: str, name: str) -> bool:
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def own_formats(value: Any) -> dict[str, Any]:
    """Return the formats that a value offers by the conventions of Jupyter."""
    def ask(method: str, **arguments: None) -> Any:
        if hasattr(type(value), method):
            with contextlib.suppress(Exception):
                data = getattr(value, method)(**arguments)
                return data[0] if isinstance(data, tuple) else data

    formats = {mime: ask(method) for mime, method in METHODS.items()}
    return {"text/plain": repr(value), **formats, **(ask("_repr_mimebundle_", include=None, exclude=None) or {})}


def to_json(whole: Any, most_bytes: int, otherwise: Callable[[Any], Any] = lambda value: value) -> str:
    """Return strict JSON, with null for missing numbers and times. `otherwise` converts values of unknown types."""
    room = 2 * MAX_CELLS

    def plain(value: Any) -> Any:
        nonlocal room
        room -= 1
        if room < 0 or is_a(value, "numpy", "ndarray") and value.size > room:
            raise ValueError("the value is too large")
        if isinstance(value, str) and len(value) > most_bytes:
            raise ValueError("a text is too large")
        if is_a(value, "numpy", "ndarray") or is_a(value, "numpy", "generic"):
            value = value.tolist()
        if value is None or isinstance(value, (str, int)):
            return value
        if isinstance(value, float):
            return value if math.isfinite(value) else None
        if isinstance(value, dict):
            return {str(key): plain(inner) for key, inner in value.items()}
        if isinstance(value, (list, tuple)):
            return [plain(inner) for inner in value]
        if type(value).__name__ in ("NaTType", "NAType"):
            return None
        return value.isoformat() if hasattr(value, "isoformat") else otherwise(value)

    text = bytearray()
    for piece in json.JSONEncoder().iterencode(plain(whole)):
        if len(text) + len(piece) > most_bytes:
            raise ValueError("the JSON is too large")
        text += piece.encode()
    return text.decode()


def columns(table: Any) -> dict[Any, Any]:
    """Return the columns of a table of pandas, after the levels of its index that have a name."""
    levels = [(name, table.index.get_level_values(i)) for i, name in enumerate(table.index.names) if name is not None]
    return {name: column.tolist() for name, column in [*levels, *table.items()]}


def room_beside(formats: dict[str, Any]) -> int:
    """Return how many bytes one more format may have."""
    return MAX_BYTES - len(TABLE) - sum(len(utf8(mime + str(data)[:MAX_BYTES])) for mime, data in formats.items())


class Display:
    def __init__(self, channel: Channel) -> None:
        self.formats_of: Callable[[Any], dict[str, Any]] = own_formats
        self._channel = channel

    def formats(self, value: Any) -> dict[str, Any]:
        formats = self.formats_of(value)
        if is_a(value, "matplotlib.figure", "Figure"):
            image = io.BytesIO()
            value.savefig(image, format="png", bbox_inches="tight")
            formats["image/png"] = image.getvalue()
        with contextlib.suppress(Exception):  # the other formats are still of use
            if is_a(value, "pandas", "DataFrame") and value.size <= MAX_CELLS:
                formats[TABLE] = to_json(columns(value), room_beside(formats), str)
            elif isinstance(value, (dict, list)):
                formats["application/json"] = to_json(value, room_beside(formats))
        return formats

    def show(self, *values: Any, **_: Any) -> None:
        for value in values:
            self.publish(self.formats(value))

    def show_main(self, value: Any) -> None:
        self.publish(self.formats(value), "main")
        if is_a(value, "matplotlib.figure", "Figure") and "matplotlib.pyplot" in sys.modules:
            sys.modules["matplotlib.pyplot"].close(value)  # or it would be shown twice

    def publish(self, formats: dict[str, Any], kind: str = "result") -> None:
        fields: list[str] = []
        room = MAX_BYTES
        for mime, data in formats.items():
            if data is None:
                continue
            if isinstance(data, bytes):
                data = base64.b64encode(data).decode()
            elif not isinstance(data, str):
                data = json.dumps(data, default=str)
                if len(data) <= room and ("NaN" in data or "Infinity" in data):
                    data = json.dumps(json.loads(data, parse_constant=lambda _: None))
            if len(data) > room or (size := len(utf8(mime + data))) > room or len(fields) == MAX_FIELDS:
                self._channel.send("omitted")
                continue
            room -= size
            fields += [mime, data]
        if fields:
            self._channel.send(kind, *fields)

    def show_figures(self) -> None:
        """Show and close the open figures of matplotlib."""
        pyplot: Any = sys.modules.get("matplotlib.pyplot")
        for number in getattr(pyplot, "get_fignums", list)():
            figure = pyplot.figure(number)
            if figure.get_children()[1:]:  # the first one is the background
                self.show(figure)
        self.close_figures()

    def close_figures(self) -> None:
        if close := getattr(sys.modules.get("matplotlib.pyplot"), "close", None):
            close("all")

    def find_spec(self, name: str, path: Any, target: Any = None) -> importlib.machinery.ModuleSpec | None:
        """As a member of sys.meta_path, replace the functions of libraries that would open a window.

        A backend in MPLBACKEND would break subprocesses, and would be lost when the code selects Agg.
        """
        if name not in ("matplotlib.pyplot", "PIL.Image"):
            return None
        spec = importlib.machinery.PathFinder.find_spec(name, path)
        if not spec or not isinstance(spec.loader, importlib.machinery.SourceFileLoader):
            return None
        load = spec.loader.exec_module

        def load_and_adapt(module: Any) -> None:
            load(module)
            if name == "PIL.Image":
                module.Image.show = lambda image, *_, **__: self.show(image)
            else:
                module.show = lambda *_, **__: self.show_figures()
                module.Figure.show = lambda *_, **__: None  # it is shown at the end of the call

        setattr(spec.loader, "exec_module", load_and_adapt)
        return spec
