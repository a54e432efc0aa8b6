"""What a piece of code has printed, shown and raised in a sandbox."""

from __future__ import annotations

import base64
import dataclasses
from typing import Any

from ._errors import CodeFailed, OutputTruncated
from ._result import last_lines, printable


@dataclasses.dataclass(frozen=True, repr=False)
class CodeOutput:
    """One value that the code of `run_code` has shown, such as a chart or a table.

    The code decides what each format contains.
    """

    data: dict[str, str]
    """All formats of the value, by MIME type. PNG, JPEG and PDF are in base64."""
    main: bool
    """Whether this is the value of the code's last expression."""

    def __repr__(self) -> str:
        return f"<ecs.CodeOutput {sorted(self.data)} main={self.main}>"

    @property
    def text(self) -> str | None:
        """The value as a Python prompt would print it."""
        return self.data.get("text/plain")

    @property
    def html(self) -> str | None:
        """The value as HTML, which may contain scripts. Sanitize it before you put it into a page."""
        return self.data.get("text/html")

    @property
    def png(self) -> bytes | None:
        """The value as a PNG file, or None if the value has no PNG format, or if the PNG data is not valid base64."""
        try:
            return base64.b64decode(self.data.get("image/png", "")) or None
        except ValueError:
            return None


@dataclasses.dataclass(frozen=True)
class CodeError:
    """The exception that has ended a piece of code. `name` is the exception's class, and `value` is its message."""

    name: str
    value: str
    traceback: str


class CodeResult:
    """The result of `run_code`.

    An exception in the code is not raised in your program. Test `ok`, or call `check`, to find out whether the code has
    succeeded.
    """

    def __init__(self, task: str, record: dict[str, Any]) -> None:
        self.task = task
        """The id of the sandbox."""
        self._record = record
        self.results = [CodeOutput(shown["data"] or {}, shown["main"]) for shown in record["results"] or ()]
        """The values that the code has shown, in their order, up to 8 MiB together."""
        error = record.get("error")
        self.error = CodeError(error["name"], error["value"], error["traceback"]) if error else None
        """The exception that has ended the code, if any."""
        self.execution_count: int = record["execution_count"]
        """The number of this call in its context. If the number is 1, the code had no variables from earlier calls."""
        self.truncated: bool = record["truncated"]
        """Whether output or results were left out because of their size."""
        self.timed_out: bool = record["timed_out"]
        """Whether the code was interrupted at its `timeout`. If so, `error` is set too."""
        self.restarted: str = record.get("restarted", "")
        """In the first result after the variables were lost, for example through a pause, a sentence that says so."""

    def __repr__(self) -> str:
        return f"<ecs.CodeResult ok={self.ok} results={len(self.results)} truncated={self.truncated}>"

    @property
    def stdout(self) -> str:
        """All that the code has printed. Raises OutputTruncated if only the last MiB was kept."""
        return self._stream("stdout")

    @property
    def stderr(self) -> str:
        """All that the code has written to stderr. Raises OutputTruncated if only the last MiB was kept."""
        return self._stream("stderr")

    @property
    def ok(self) -> bool:
        """Whether the code has ended without an exception."""
        return self.error is None

    @property
    def text(self) -> str | None:
        """The value of the code's last expression as text, or None if there is no such value."""
        return next((shown.text for shown in self.results if shown.main), None)

    def check(self) -> CodeResult:
        """Return this result if it is `ok`, and raise CodeFailed otherwise."""
        if self.error is None:
            return self
        raised = f"raised {self.error.name[:200]}: {self.error.value[:500]}"
        verdict = f"code in task {self.task} {'was interrupted at its timeout' if self.timed_out else raised}"
        verdict += f"; {self.restarted}" if self.restarted else ""
        error = CodeFailed(printable([*verdict.splitlines(), *last_lines(self.error.traceback.encode())]))
        error.task, error.result = self.task, self
        raise error

    def _stream(self, name: str) -> str:
        kept: str = self._record[name]
        if not self._record.get(f"{name}_truncated"):
            return kept
        error = OutputTruncated(
            f"only the last part of the code's {name} was kept: write it to a file, "
            "or use the attribute tail of this error",
            tail=kept.encode(),
        )
        error.task = self.task
        raise error
