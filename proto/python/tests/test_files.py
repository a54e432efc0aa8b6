"""Sending files, and unpacking those of a task that is not trusted."""

import hashlib
import io
import json
import os
import subprocess
import tarfile
from pathlib import Path
from unittest import mock

import ecs
from ecs._extract import check_names, extract, parts_of
from ecs._pack import Archive
from fake import ACCEPTED, CUT, Case, answer, finished, problem, shared_cases

FILE, DIRECTORY, LINK, HARD_LINK = tarfile.REGTYPE, tarfile.DIRTYPE, tarfile.SYMTYPE, tarfile.LNKTYPE


class SharedCases(Case):
    CHANGED = 1_000_000_000.25

    def tar_of(self, tree):
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as tar:
            for entry in tree["entries"]:
                info = tarfile.TarInfo(entry["path"])
                info.type = LINK if "link" in entry else DIRECTORY if entry["path"].endswith("/") else FILE
                info.mode, info.mtime = int(entry["mode"], 8), self.CHANGED
                info.size, info.linkname = entry.get("size", 0), entry.get("link", "")
                tar.addfile(info, io.BytesIO(b"x" * info.size))
        return packed.getvalue()

    def unpacked(self, data, name):
        (self.dir / name).mkdir()
        subprocess.run(["tar", "xpf", "-"], input=data, cwd=self.dir / name, check=True, capture_output=True)
        return self.dir / name

    def sent(self, files, name):
        archive = Archive(files)
        archive.file.seek(0)
        return self.unpacked(archive.file.read(), name)

    def check(self, tree, directory):
        for entry in tree["entries"]:
            with self.subTest(entry["path"]):
                path = directory / entry["path"]
                self.assertEqual(f"{path.lstat().st_mode & 0o7777:o}", entry.get("arrives", entry["mode"]))
                self.assertEqual(path.lstat().st_mtime, self.CHANGED)
                if "link" in entry:
                    self.assertEqual(os.readlink(path), entry["link"])
                elif not entry["path"].endswith("/"):
                    self.assertEqual(path.read_bytes(), b"x" * entry.get("size", 0))

    def test_trees_are_packed(self):
        for tree in shared_cases("trees.json"):
            self.check(tree, self.sent({"/": self.unpacked(self.tar_of(tree), tree["name"])}, tree["name"] + "-sent"))

    def test_trees_are_extracted(self):
        for tree in shared_cases("trees.json"):
            self.assertEqual(extract(lambda: (yield self.tar_of(tree)), "/", str(self.dir / tree["name"])), [])
            self.check(tree, self.dir / tree["name"])

    def test_distant_dates_are_kept(self):
        tree = shared_cases("trees.json")[0]
        for name, date in {"1960": -315_532_800, "2300": 10_413_878_400}.items():
            self.CHANGED = date
            self.assertEqual(extract(lambda: (yield self.tar_of(tree)), "/", str(self.dir / name)), [])
            self.check(tree, self.dir / name)
            self.check(tree, self.sent({"/": self.dir / name}, name + "-sent"))

    def test_a_file_with_a_wrong_size_is_sent_whole(self):
        for path in Path("/proc/version"), Path("/sys/devices/system/cpu/online"):
            with self.subTest(path):
                self.assertEqual((self.sent({"/a": path}, path.name) / "a").read_bytes(), path.read_bytes())
                node = self.node(answer({}))
                self.client(node).find_sandbox("t1").upload(path, "/a")
                self.assertEqual(node.seen[-1].body, path.read_bytes())

    def test_the_digest_ignores_the_sticky_bit_as_in_earlier_releases(self):
        before = Archive({"/a": self.dir}).digest
        self.dir.chmod(self.dir.stat().st_mode | 0o1000)
        self.assertEqual(Archive({"/a": self.dir}).digest, before)

    def test_names_on_windows(self):
        for case in shared_cases("windows_names.json"):
            names = [name for name in parts_of(case["path"]) if name != ".."]  # that one is refused on every system
            with self.subTest(case["path"]), mock.patch("os.name", "nt"):
                if case["possible"]:
                    check_names(names)
                else:
                    self.assertRaises(ValueError, check_names, names)


class Sending(Case):
    def test_an_upload_waits_for_the_task_and_is_repeated(self):
        node = self.node(ACCEPTED, *[problem(503, "not_ready", "5")] * 10, CUT, answer({}))
        content = os.urandom(400_000)
        self.client(node).submit("image", files={"/big": content})
        self.assertTrue(json.loads(node.seen[0].body)["await_files"])
        self.assertEqual(self.pauses[:10], [5] * 10)
        with tarfile.open(fileobj=io.BytesIO(node.seen[-1].body)) as tar:
            self.assertEqual(tar.extractfile("big").read(), content)

    def test_a_task_whose_files_are_refused_is_cancelled(self):
        node = self.node(ACCEPTED, problem(413, "too_large"), finished())
        with self.assertRaises(ecs.InvalidRequest):
            self.client(node).submit("image", files={"/big": os.urandom(400_000)})
        self.assertEqual(node.seen[-1].path, "/v2/tasks/t1/cancel")

    def test_an_outage_during_the_upload_says_how_to_send_the_files(self):
        node = self.node(ACCEPTED, problem(503, "no_leader", "60"))
        with self.assertRaisesRegex(ecs.Unavailable, "may still need its files") as raised:
            self.client(node).submit("image", files={"/big": os.urandom(400_000)})
        error, key = raised.exception, node.seen[0].headers["Idempotency-Key"]
        self.assertEqual((error.task, error.idempotency_key, len(node.seen)), ("t1", key, 2))
        self.assertIn(f"idempotency_key={key!r}", str(error))
        self.assertNotIn("client.task", str(error))

    def test_ctrl_c_during_the_upload_cancels_a_task_without_a_key(self):
        for key, cancelled in (None, True), ("key", False):
            node = self.node(ACCEPTED, problem(503, "not_ready"), finished())
            with mock.patch("time.sleep", side_effect=KeyboardInterrupt), self.assertRaises(KeyboardInterrupt):
                self.client(node).submit("image", files={"/big": os.urandom(400_000)}, idempotency_key=key)
            self.assertEqual(node.seen[-1].path == "/v2/tasks/t1/cancel", cancelled)

    def test_a_batch_is_sent_the_files_that_do_not_fit_into_its_request(self):
        uploading = answer({"id": "0b1", "state": "uploading"})
        node = self.node(uploading, CUT, answer({}), answer({"id": "0b1", "state": "running"}))
        content = os.urandom(2000)
        with mock.patch("ecs._submission.MOST_BATCH_FILES", 1000):
            for _ in range(2):  # the second call finds them stored
                self.client(node).submit_batch("image", [], ["a"], files={"/big": content}, idempotency_key="key")
        self.assertTrue(json.loads(node.seen[0].body.splitlines()[0])["task"]["await_files"])
        self.assertEqual([seen.path for seen in node.seen[2:]], ["/v2/batches/0b1/files", "/v2/batches"])
        with tarfile.open(fileobj=io.BytesIO(node.seen[2].body)) as tar:
            self.assertEqual(tar.extractfile("big").read(), content)

    def test_an_outage_during_the_upload_for_a_batch_says_how_to_send_the_files(self):
        node = self.node(answer({"id": "0b1", "state": "uploading"}), problem(503, "not_ready", "60"))
        with mock.patch("ecs._submission.MOST_BATCH_FILES", 1000):
            with self.assertRaisesRegex(ecs.Unavailable, "batch 0b1 .* may still need its files"):
                self.client(node).submit_batch("image", [], ["a"], files={"/big": os.urandom(2000)})

    def test_the_digest_depends_on_the_content_and_not_on_the_time(self):
        node, file = self.node(*[ACCEPTED] * 3), self.dir / "file"
        for time, content in enumerate(["a", "a", "b"]):
            file.write_text(content)
            os.utime(file, (time, time))
            self.client(node).submit("image", files={"/file": file}, idempotency_key="key")
        first, second, third = (json.loads(seen.body)["files_digest"] for seen in node.seen)
        self.assertTrue(first == second != third)


class Unpacking(Case):
    def setUp(self):
        super().setUp()
        self.to, self.outside = self.dir / "to", self.dir / "outside"
        self.to.mkdir()
        self.outside.mkdir()
        (self.outside / "mine").write_text("mine")

    def tearDown(self):
        self.assertEqual(sorted(os.listdir(self.dir)), ["outside", "to"])
        self.assertEqual({file.name: file.read_text() for file in self.outside.iterdir()}, {"mine": "mine"})

    def result(self, *entries, **outputs):
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as tar:
            for name, kind, text in [("out", DIRECTORY, ""), *entries]:
                info = tarfile.TarInfo(name)
                info.type, info.mode = kind, 0o4755
                info.size, info.linkname = (len(text), "") if kind == FILE else (0, text)
                tar.addfile(info, io.BytesIO(text.encode()))
        data = packed.getvalue()
        outputs.update(bytes=len(data), sha256=hashlib.sha256(data).hexdigest())
        return self.client(self.node(finished(outputs=outputs), *[answer(data, 206)] * 8)).task("t1").wait()

    def refused(self, result, path="/out", to=None):
        with self.assertRaises(ecs.FilesIncomplete) as raised:
            result.download(path, to or self.to)
        return raised.exception.problems

    def test_files_and_links_inside_are_kept(self):
        result = self.result(
            ("out/d/relative", LINK, "../a"), ("out/a", FILE, "a"), ("out/absolute", LINK, "/out/a"),
            ("out/hard", HARD_LINK, "out/a"), ("other", FILE, "other"), ("out/shared", HARD_LINK, "other"),
        )
        for _ in range(2):
            result.download("/out/", self.to)
        self.assertEqual(sorted(os.listdir(self.to)), ["a", "absolute", "d", "hard", "shared"])
        self.assertEqual([os.readlink(self.to / name) for name in ("absolute", "d/relative")], ["a", "../a"])
        self.assertTrue((self.to / "hard").samefile(self.to / "a"))
        self.assertEqual((self.to / "a").stat().st_mode & 0o7777, 0o755)
        self.assertEqual(((self.to / "shared").read_text(), result.read_file("/out/d/relative")), ("other", b"a"))

    def test_a_damaged_tar_replaces_nothing(self):
        (self.to / "a").write_text("old")
        result = self.result(("out/a", FILE, "a" * 1_000_000), ("out/b", FILE, "b"))
        result.record["outputs"]["sha256"] = "0" * 64
        self.assertRaisesRegex(ecs.OutputLost, "hash", result.download, "/out", self.to)
        self.assertRaisesRegex(ecs.OutputLost, "hash", result.read_file, "/out/a")
        self.assertEqual({file.name: file.read_text() for file in self.to.iterdir()}, {"a": "old"})

    def test_files_wait_beside_their_destination(self):
        with mock.patch("tempfile.tempdir", str(self.dir / "missing")):
            self.result(("out/a", FILE, "a")).download("/out/a", self.to / "new" / "b")
        self.assertEqual((os.listdir(self.to), (self.to / "new" / "b").read_text()), (["new"], "a"))

    def test_nothing_leads_out(self):
        hostile = [
            ("out/../outside/new", FILE, "x"), ("out/up", LINK, "../outside"), ("out/root", LINK, str(self.outside)),
            ("out/hard", HARD_LINK, str(self.outside / "mine")), ("out/hard2", HARD_LINK, "../outside/mine"),
            ("out/pipe", tarfile.FIFOTYPE, ""), ("out/through", LINK, "old/mine"),
        ]
        (self.to / "old").symlink_to(self.outside)
        result = self.result(*hostile, ("out/here", LINK, "."), ("out/chain", LINK, "here/.."), ("out/ok", FILE, ""))
        self.assertEqual(len(self.refused(result)), len(hostile))
        self.assertEqual(sorted(os.listdir(self.to)), ["chain", "here", "ok", "old"])
        self.assertEqual((self.to / "chain").resolve(), self.to.resolve())

    def test_links_in_the_destination_are_replaced(self):
        (self.to / "directory").symlink_to(self.outside)
        (self.to / "soft").symlink_to(self.outside / "mine")
        os.link(self.outside / "mine", self.to / "hard")
        names = ["directory/mine", "soft", "hard"]
        self.result(*[("out/" + name, FILE, "new") for name in names]).download("/out", self.to)
        self.assertEqual([(self.to / name).read_text() for name in names], ["new"] * 3)

    def test_a_destination_that_is_a_link_is_not_followed(self):
        (self.to / "link").symlink_to(self.outside)
        result = self.result(("out/mine", FILE, "new"))
        self.assertIn("is a link", self.refused(result, to=self.to / "link")[0])
        result.download("/out/mine", self.to / "link")
        self.assertEqual((self.to / "link").read_text(), "new")

    def test_reading_follows_no_link_to_the_disk(self):
        result = self.result(("out/link", LINK, str(self.outside / "mine")), ("out/loop", LINK, "loop"))
        for path in "/out/link", "/out/loop", "/out", "/nope":
            self.assertRaises(ecs.FilesIncomplete, result.read_file, path)

    def test_files_that_were_not_kept_are_named(self):
        result = self.result(("out/a", FILE, "a"), truncated=True, left_out=[{"path": "/out/big"}], missing=["/log"])
        self.assertEqual(self.refused(result), ["'/out/big' did not fit into the limits for outputs"])
        self.assertIn("has not created /log", self.refused(result, "/log")[0])
        result.download("/out/a", self.to)
        self.assertEqual(os.listdir(self.to), ["a"])

    def test_a_rollback_that_no_call_was_told_of_is_raised(self):
        result = self.result(("out/a", FILE, "a"))
        result.record["rollback"] = {"to": "2027-01-01T00:00:00Z", "reported": False}
        self.assertIn("may be incomplete", self.refused(result)[0])
        self.assertEqual(os.listdir(self.to), ["a"])
        self.assertRaises(ecs.FilesIncomplete, result.read_file, "/out/a")
        result.record["rollback"]["reported"] = True
        self.assertEqual(result.read_file("/out/a"), b"a")
