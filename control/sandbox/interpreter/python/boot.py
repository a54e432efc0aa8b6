"""Loads the modules of the server or of a kernel, and runs the last one.

Python reads this file and a call of boot from standard input. So it needs no writable directory, and a user's
`pkill -f server` does not match its arguments.
"""
import sys


def boot(names: str, sources: "dict[str, str]", setup: "dict[str, object]") -> None:
    if sys.hexversion < 0x03080000:
        sys.exit("its Python has the version " + sys.version.split()[0])
    sys.path[:] = [entry for entry in sys.path if entry]  # a user's file must not replace a standard module
    for name in names.split():
        module = sys.modules[name] = type(sys)(name)
        exec(compile(sources[name], "<" + name + ">", "exec"), vars(module))
    module.main(dict(setup, sources=sources))
