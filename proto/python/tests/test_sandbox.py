"""A sandbox starts nothing twice, continues after a broken connection, and distrusts its files."""

import io
import json
import os
import tarfile

import ecs
from fake import CUT, Case, answer, problem

RUNNING = answer({"name": "c", "state": "running"}, 202)
DONE = answer(b"", 204)


def ended(**members):
    return answer({"name": "c", "state": "finished", "exit_code": 0, **members})


def lines(*values, breaks=False):
    text = "".join(json.dumps(value) + "\n" for value in values) + '{"str' * breaks
    return answer(text.encode(), length=100_000 * breaks)


def out(offset, data, stream="stdout"):
    return {"stream": stream, "offset": offset, "data": data}


def archive(*members):
    """A tar of (name, content) for files, and of (name, target, type) for links and directories."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as tar:
        for name, data, *kind in members:
            info = tarfile.TarInfo(name)
            if kind:
                info.linkname, info.type = data, kind[0]
            else:
                info.size = len(data)
            tar.addfile(info, None if kind else io.BytesIO(data))
    return answer(packed.getvalue())


class Sandboxes(Case):
    def box(self, *answers, **options):
        self.server = self.node(*answers)
        return self.client(self.server, **options).find_sandbox("t1")

    def test_the_progress_of_a_slow_image_is_logged_now_and_then(self):
        states = [
            {"state": "assigned", "image_progress": {"done_bytes": n << 20, "total_bytes": 20 << 20}} for n in range(20)
        ] + [{"state": "running"}]
        events = "".join(f"id: 1\nevent: state\ndata: {json.dumps(state)}\n\n" for state in states)
        with self.assertLogs("ecs") as logs:
            self.box(answer({"state": "assigned"}), answer(events.encode())).resume(ignore_start=True)
        said = "WARNING:ecs:the sandbox t1 waits for its image: {}.0 MiB of 20.0 MiB"
        self.assertEqual(logs.output, [said.format(2), said.format(12)])

    def test_the_warning_about_a_new_sandbox_is_logged(self):
        created = {"id": "t1", "state": "running", "warning": "no header"}
        events = f"id: 1\nevent: state\ndata: {json.dumps(created)}\n\n"
        with self.assertLogs("ecs") as logs:
            self.client(self.node(answer(created), answer(events.encode()))).sandbox("image")
        self.assertEqual(logs.output, ["WARNING:ecs:the sandbox t1: no header"])

    def test_a_warning_during_a_command_is_logged_and_is_no_output(self):
        events = lines(out(0, "a"), {"warning": "saving has failed"}, {"exit": {"stdout": {"bytes": 1}}})
        chunks = []
        with self.assertLogs("ecs") as logs:
            self.box(RUNNING, events, ended()).run("true", on_output=chunks.append)
        self.assertEqual((logs.output, [chunk.data for chunk in chunks]), (["WARNING:ecs:saving has failed"], [b"a"]))

    def test_a_repeated_start_has_the_same_name(self):
        box = self.box(CUT, problem(503, "unreachable"), RUNNING, ended(exit_code=3), ended())
        self.assertEqual(box.run("exit 3").exit_code, 3)
        box.run("exit 3")
        first, second, third, other = [json.loads(seen.body) for seen in self.server.seen if seen.body]
        self.assertEqual((first, second, first["command"]), (second, third, ["/bin/sh", "-c", "exit 3"]))
        self.assertNotEqual(first["name"], other["name"])

    def test_an_outage_names_the_command_and_does_not_kill_it(self):
        with self.assertRaises(ecs.Unavailable) as caught:
            self.box(problem(503, "unreachable"), patience=0).run(["true"])
        [seen] = self.server.seen
        self.assertIn(f"name={json.loads(seen.body)['name']!r}", str(caught.exception))

    def test_an_error_of_the_caller_kills_a_command_without_a_name(self):
        for name, last in [(None, "/signal"), ("c", "/output")]:
            with self.assertRaises(ZeroDivisionError):
                self.box(RUNNING, lines(out(0, "a")), DONE).run("yes", name=name, on_output=lambda _: 1 / 0)
            self.assertTrue(self.server.seen[-1].path.endswith(last))

    def test_following_continues_at_the_same_bytes(self):
        box = self.box(
            lines(out(0, "ab"), {}, out(0, "e", "stderr"), breaks=True),
            lines({"error": {"status": 503, "code": "unreachable"}}),
            lines(out(2, "c"), {"exit": {"stdout": {"bytes": 3}, "stderr": {"bytes": 1}}}),
        )
        self.assertEqual([chunk.data for chunk in box.command("c").follow()], [b"ab", b"e", b"c"])
        reader = self.server.seen[-2].query["reader"]
        self.assertEqual(self.server.seen[-1].query, {"reader": reader, "stdout": "2", "stderr": "1"})

    def test_following_reports_what_went_wrong(self):
        for error, answers in [
            (ecs.OutputLost, [lines(out(5, "a"), {"exit": {"stdout": {"bytes": 6}}})]),
            (ecs.OutputLost, [lines({"exit": {"stderr": {"bytes": 6}}})]),
            (ecs.NotRunning, [lines({"error": {"status": 409, "code": "not_running"}})]),
            (ecs.Unreachable, [lines(breaks=True)] * 100),
        ]:
            with self.assertRaises(error):
                list(self.box(*answers).command("c").follow())

    def test_repeated_input_has_the_same_offset(self):
        box = self.box(answer({"taken": 4}), problem(503, "unreachable"), answer({"taken": 6}), answer({"taken": 6}))
        command = box.command("c")
        command.write("ab")
        command.write(close=True)
        self.assertEqual(
            [seen.query for seen in self.server.seen],
            [{}, {"offset": "4"}, {"offset": "4"}, {"offset": "6", "close": "true"}],
        )

    def test_a_file_that_breaks_off_is_read_again(self):
        self.assertEqual(self.box(answer(b"older", length=9), answer(b"new")).read_file("f"), b"new")

    def test_a_download_stays_inside_its_destination(self):
        box = self.box(answer({"path": "/w/out", "type": "directory"}), archive(
            ("out", "", tarfile.DIRTYPE), ("out/a", b"a"), ("out/hard", "out/a", tarfile.LNKTYPE),
            ("out/inside", "/w/out/a", tarfile.SYMTYPE), ("out/outside", "/out/a", tarfile.SYMTYPE),
            ("out/../up", b"b"), ("other", b"c"),
        ))
        with self.assertRaises(ecs.FilesIncomplete) as caught:
            box.download("out", self.dir / "to")
        self.assertEqual(len(caught.exception.problems), 2)
        self.assertEqual(os.listdir(self.dir), ["to"])
        found = {path.name: path.read_bytes() for path in (self.dir / "to").iterdir()}
        self.assertEqual(found, {"a": b"a", "hard": b"a", "inside": b"a"})

    def test_a_failure_to_close_does_not_hide_an_error(self):
        with self.assertWarnsRegex(UserWarning, "until its deadline"), self.assertRaises(KeyError):
            with self.box(problem(503, "no_leader"), patience=0):
                raise KeyError

    def test_wrong_calls_make_no_request(self):
        box = self.box()
        self.assertRaisesRegex(TypeError, "no option 'cwd'", box.run, "ls", cwd="/")
        self.assertRaisesRegex(ValueError, "write_file", box.run, "cat", stdin="x" * 17_000_000)
        self.assertRaisesRegex(TypeError, "upload", box.write_file, "/a", self.dir)
        self.assertRaises(ValueError, box.command, "..")
        self.assertEqual(self.server.seen, [])
