"""Shell commands: the language bash, and the lines of Python code that begin with ! or %."""
from __future__ import annotations

import ast
import importlib
import os
import re
import shlex
import shutil
import site
import subprocess
import sys
import textwrap
from typing import IO


class ExitError(Exception):
    """Its value is the exit code of a shell."""


def unnamed_file() -> IO[bytes]:
    if hasattr(os, "memfd_create"):  # it needs no writable directory, but the Python of conda lacks it
        return open(os.memfd_create("ecs"), "w+b")
    import tempfile
    return tempfile.TemporaryFile()


def run_shell(code: str, at_end: str = ":") -> int:
    """Pass the code on standard input, because arguments are limited in size, and `pkill -f` would match them."""
    with unnamed_file() as script:
        # The shell reads all of this before it runs any. The code may replace the trap, so at_end also follows it.
        # With the redirection directly after eval, bash counts the lines of the code from 1.
        script.write(os.fsencode(
            f"exec </dev/null; _ecs_end() {{ set +ex; {at_end}; return $1; }}; "
            "trap '{ _ecs_end 0; } 2>/dev/null' EXIT; "
            f"eval </dev/null {shlex.quote(code)}; {{ _ecs_end $?; }} 2>/dev/null; exit\n"))
        script.seek(0)
        return subprocess.call([shutil.which("bash") or "/bin/sh"], stdin=script)


def run_script(code: str) -> None:
    """Run code in a new shell, and adopt its directory and exported variables for the next one."""
    with unnamed_file() as saved:
        path = f"/proc/{os.getpid()}/fd/{saved.fileno()}"  # the code could reuse the number of an inherited descriptor
        status = run_shell(code, f"export PWD; command -p env -0 >|{path}")
        variables = dict(entry.partition(b"=")[::2] for entry in saved.read().split(b"\0") if entry)
    if os.path.isdir(variables.get(b"PWD", b"")):
        variables.pop(b"SHLVL", None)
        os.environb.clear()
        os.environb.update(variables)
        os.chdir(variables[b"PWD"])
    if status:
        raise ExitError(status)


def system(command: str) -> int:
    """Run a line that begins with !, and let Python find the packages that it may have installed."""
    sys.stdout.flush()
    status = run_shell(command)
    if site.ENABLE_USER_SITE and site.USER_SITE and site.USER_SITE not in sys.path and os.path.isdir(site.USER_SITE):
        site.addsitedir(site.USER_SITE)
    importlib.invalidate_caches()
    return status


def translate(code: str) -> str:
    """Turn the most common lines of IPython into Python. The parser finds them, so strings stay as they are."""
    lines = textwrap.dedent(code).split("\n") if re.match(r"\s*?^[ \t]+\S", code, re.M) else code.split("\n")
    while True:
        code = "\n".join(lines)
        try:
            ast.parse(code)
            return code
        except SyntaxError as error:
            at = min(error.lineno or 1, len(lines)) - 1
        if not (found := re.match(r"(\s*)(!|%+\w+)(.*)", lines[at])):
            return code
        indent, magic, rest = found.groups()
        if magic == "%matplotlib":
            lines[at] = indent + "pass"
        elif magic in ("!", "%pip"):
            command = rest if magic == "!" else f"{shlex.quote(sys.executable)} -m pip{rest}"
            lines[at] = f"{indent}_exit_code = __import__('ecs_shell').system({command.strip()!r})"
        else:
            raise SyntaxError(f"{magic} needs IPython, which the image lacks or which has no writable directory")
