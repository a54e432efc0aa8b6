"""ECS's code interpreter. It reads its modules from standard input, so that it needs no writable directory."""
import sys


def boot() -> None:
    if sys.hexversion < 0x03080000:
        sys.exit("its Python has the version " + sys.version.split()[0])
    sys.path[:] = [entry for entry in sys.path if entry]  # a user's file must not replace a standard module
    import json
    setup = json.loads(sys.stdin.buffer.read())
    for name in sys.argv[1:]:
        module = sys.modules[name] = type(sys)(name)
        exec(compile(setup["sources"][name], "<" + name + ">", "exec"), vars(module))
    module.main(setup)


boot()
