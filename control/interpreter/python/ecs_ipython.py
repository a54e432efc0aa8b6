"""Uses IPython for its syntax, magic commands and formats. The kernel still runs the code, so errors look the same."""
from __future__ import annotations

import importlib
from types import ModuleType
from typing import Any

import ecs_shell
from ecs_display import Display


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

    its_formats = shell.display_formatter.format
    display.formats_of = lambda value: dict(its_formats(value)[0])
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
