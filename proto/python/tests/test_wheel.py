"""The wheel, apart from its installation."""

import importlib.util
from pathlib import Path
from unittest import mock

from fake import Case

spec = importlib.util.spec_from_file_location("wheel_backend", Path(__file__).parent.parent / "wheel_backend.py")
backend = importlib.util.module_from_spec(spec)
spec.loader.exec_module(backend)


class Wheel(Case):
    def test_it_does_not_depend_on_the_time(self):
        wheels = []
        for now in 1e9, 2e9:
            with mock.patch("time.time", return_value=now):
                wheels.append((self.dir / backend.write_wheel(self.dir, "1.2.3")).read_bytes())
        self.assertEqual(*wheels)

    def test_versions_of_debian_become_those_of_python(self):
        for debian, python in {
            "1.2.3": "1.2.3",
            "1.4.0~dev": "1.4.0.dev0",
            "1.4.0~dev20270102030405+g0123abcd": "1.4.0.dev20270102030405+g0123abcd",
            "1.4.0~dev20270102030405.1+g0123abcd.dirty": "1.4.0.dev20270102030405+1.g0123abcd.dirty",
            "1.4.0+20270102030405+g0123abcd": "1.4.0+20270102030405.g0123abcd",
            "1.2~rc1": "1.2rc1",
            "1.2.3-4-gABC": "1.2.3+4.gabc",
            "0.20260102030405+g0123abc.dirty2026": "0.20260102030405+g0123abc.dirty2026",
        }.items():
            self.assertEqual(backend.python_version(debian), python)
