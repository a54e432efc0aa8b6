"""Builds the wheel of the client with nothing but Python: for pip (PEP 517), and for `make dist`.

    python3 wheel_backend.py DIRECTORY [VERSION]

The same sources and version always give the same bytes.
"""

from __future__ import annotations

import base64
import hashlib
import re
import subprocess
import sys
import time
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
NUMBER = "internal/version/number"

METADATA = """\
Metadata-Version: 2.1
Name: ecs-client
Version: {version}
Summary: Runs commands in fresh containers on a cluster of ECS, the Ephemeral Container Service
Requires-Python: >=3.9
Classifier: Typing :: Typed
"""

WHEEL = """\
Wheel-Version: 1.0
Generator: ecs
Root-Is-Purelib: true
Tag: py3-none-any
"""


class UnsupportedOperation(Exception):
    """Tells a frontend to build a wheel directly."""


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    """Refuse to build a source archive, which would contain nothing that the wheel lacks."""
    raise UnsupportedOperation("the client has no source archive: build a wheel")


def build_wheel(wheel_directory: str, config_settings: object = None, metadata_directory: object = None) -> str:
    """Write the wheel with the version of the source, and return its name."""
    return write_wheel(wheel_directory, version_of_source())


def write_wheel(directory: str, version: str) -> str:
    """Write the wheel for a version of ECS, and return its name."""
    version = python_version(version)
    info = f"ecs_client-{version}.dist-info"
    sources = [*sorted(HERE.glob("ecs/*.py")), HERE / "ecs/py.typed"]
    files = {f"ecs/{source.name}": source.read_bytes() for source in sources}
    for license in ROOT.glob("LICENSE"):
        files[f"{info}/LICENSE"] = license.read_bytes()
    files[f"{info}/METADATA"] = METADATA.format(version=version).encode()
    files[f"{info}/WHEEL"] = WHEEL.encode()
    record = "".join(f"{name},sha256={_hash(data)},{len(data)}\n" for name, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()

    wheel = f"ecs_client-{version}-py3-none-any.whl"
    with zipfile.ZipFile(Path(directory, wheel), "w") as archive:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)  # has a fixed time
            entry.create_system, entry.external_attr = 3, 0o100644 << 16
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return wheel


def version_of_source() -> str:
    """Return what `ops/package/version --no-build-time` prints, or "0" for a copy of only this directory."""
    if not (ROOT / NUMBER).exists():
        return "0"
    number = (ROOT / NUMBER).read_text().strip()
    tie = dirty = changed = ""
    try:
        commit = _git("log", "-1", "--no-show-signature", "--format=%ct %H").split()
    except (OSError, subprocess.CalledProcessError):
        commit = (ROOT / "internal/version/commit").read_text().split()  # git archive fills it in
        if not commit[0].isdigit():
            return number
    else:
        count = int(_git("rev-list", "--count", f"--max-age={commit[0]}", "HEAD"))
        tie = f".{count - 1}" if count > 1 else ""
        dirty = ".dirty" if _git("status", "--porcelain") else ""
        changed = _git("diff-tree", "--name-only", _git("rev-list", "-1", "HEAD", "--", NUMBER), "HEAD")
    if not number.endswith("~dev"):
        if not changed and not dirty:
            return number
        number += "+"
    at = time.strftime("%Y%m%d%H%M%S", time.gmtime(int(commit[0])))
    return f"{number}{at}{tie}+g{commit[1][:8]}{dirty}"


def python_version(version: str) -> str:
    """Return the version of a Debian package in the form that Python requires, such as 1.2rc1 for 1.2~rc1."""
    found = re.fullmatch(r"(\d+(?:\.\d+)*)(?:[~-]?((?:a|b|rc)\d+)\b)?(?:~dev(\d*)\b)?(.*)", version.lower())
    if not found:
        raise ValueError(f"the version {version!r} does not begin with a digit")
    dev = "" if found[3] is None else f".dev{found[3] or 0}"
    local = ".".join(re.findall("[a-z0-9]+", found[4]))
    return found[1] + (found[2] or "") + dev + (f"+{local}" if local else "")


def _git(*args: str) -> str:
    command = ["git", "--git-dir=.git", *args]  # not the repository of a directory further up
    return subprocess.check_output(command, cwd=ROOT, text=True, stderr=subprocess.DEVNULL).strip()


def _hash(data: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    print(write_wheel(sys.argv[1], sys.argv[2] if len(sys.argv) == 3 else version_of_source()))
