"""Uses IPython for its syntax, magic commands and formats. The kernel still runs the code, so errors look the same."""
from __future__ import annotations

import contextlib
import importlib
import sys
from types import ModuleType, SimpleNamespace
from typing import Any, Iterator

import ecs_shell
from ecs_display import Display, own_formats


def reraise(*_: Any, **__: Any) -> None:
    """Replaces the methods with which IPython prints an error and goes on."""
    if (error := sys.exc_info()[1]) is not None:
        raise error


@contextlib.contextmanager
def events(shell: Any, code: str) -> Iterator[None]:
    """Tell extensions such as autoreload about a call."""
    def trigger(event: str, *arguments: object) -> None:
        try:
            if shell:
                shell.events.trigger(event, *arguments)
        except Exception as error:  # it would otherwise fail every later call
            print(f"ecs: a callback for {event} has failed: {error!r}", file=sys.stderr)

    info = SimpleNamespace(raw_cell=code, transformed_cell=code, silent=False, store_history=False, cell_id=None)
    result = SimpleNamespace(info=info, success=False)
    trigger("pre_execute")
    trigger("pre_run_cell", info)
    try:
        yield
        result.success = True
    finally:
        trigger("post_execute")
        trigger("post_run_cell", result)


def load(main: ModuleType, display: Display) -> Any:
    """Return IPython's shell, or None if it is missing or does not work."""
    try:
        config = importlib.import_module("traitlets.config").Config()
        config.HistoryManager.enabled = False
        config.InteractiveShell.colors = "nocolor"
        shell = importlib.import_module("IPython").InteractiveShell.instance(config=config, user_module=main)
    except Exception:
        return None

    def system(command: str) -> None:
        shell.user_ns["_exit_code"] = ecs_shell.system(shell.var_expand(command, depth=1))

    def formats_of(value: Any) -> dict[str, Any]:
        with contextlib.suppress(Exception):
            return dict(its_formats(value)[0])
        return own_formats(value)  # that fails only if __repr__ does

    def run_cell(*arguments: Any, **options: Any) -> Any:
        result = its_run_cell(*arguments, **options)
        result.raise_error()
        return result

    its_formats, its_run_cell = shell.display_formatter.format, shell.run_cell
    display.formats_of, shell.run_cell = formats_of, run_cell
    shell.showtraceback = shell.showsyntaxerror = reraise
    shell.display_formatter.format = lambda value, *_, **__: (display.formats(value), {})
    shell.display_pub.publish = lambda data, *_, **__: display.publish(data)
    shell.display_pub.clear_output = shell.enable_gui = lambda *_, **__: None
    shell.system = system
    shell.register_magic_function(lambda line: None, magic_name="matplotlib")
    shell.builtin_trap.auto_builtins = {"get_ipython": shell.get_ipython}
    shell.builtin_trap.__enter__()  # libraries look for get_ipython
    for name in ("exit", "quit", "open"):  # IPython's versions are meant for a terminal
        shell.user_ns.pop(name, None)
    return shell
