"""Output is complete, or its use raises an error."""

import io
import json
from unittest import mock

import ecs
from fake import ACCEPTED, Case, answer, finished, problem, stream


def events(*events, breaks=False):
    text = "".join(f": \n\nid: {id}\nevent: {kind}\ndata: {json.dumps(data)}\n\n" for id, kind, data in events)
    return answer(text.encode() + b'id: 9\nevent: output\ndata: {"att' * breaks, length=100_000 * breaks)


def output(id, data, attempt=1):
    return id, "output", {"attempt": attempt, "stream": "stdout", "encoding": "utf-8", "data": data}


def end(written, attempt=1, **stdout):
    stdout["bytes"] = written
    return "end", "state", {"state": "finished", "attempts": [{"number": attempt}], "stdout": stdout}


class Kept(Case):
    def result(self, *answers):
        self.server = self.node(finished(stdout=stream(b"0123456789", inline=2)), *answers)
        return self.client(self.server).task("t1").wait()

    def test_a_download_continues_where_it_broke_off(self):
        result = self.result(answer(b"234", 206, length=8), answer(b"56789", 206))
        self.assertEqual([seen.headers["Range"] for seen in self.server.seen[1:]], ["bytes=2-", "bytes=5-"])
        self.assertEqual((result.stdout, result.stderr), (b"0123456789", b""))

    def test_a_proxy_may_ignore_the_range(self):
        self.assertEqual(self.result(answer(b"0123456789")).stdout, b"0123456789")

    def test_output_that_was_out_of_reach_is_fetched_when_it_is_used(self):
        self.assertEqual(self.result(problem(503, "unreachable"), answer(b"23456789", 206)).stdout, b"0123456789")

    def test_lost_output_leaves_the_result_usable(self):
        result = self.result(*[problem(410, "output_lost", detail="a1 is gone")] * 2)
        self.assertTrue(result.ok)
        with self.assertRaisesRegex(ecs.OutputLost, "a1 is gone") as raised:
            result.stdout
        self.assertEqual((raised.exception.data, raised.exception.task), (b"01", "t1"))

    def test_damaged_output_is_noticed(self):
        with self.assertRaisesRegex(ecs.OutputLost, "hash"):
            self.result(answer(b"xxxxxxxx", 206), answer(b"01xxxxxxxx", 206)).stdout

    def test_a_failure_does_not_control_the_terminal(self):
        result = self.client(self.node(finished(exit_code=2, stderr=stream(b"\x1b[2Jno\n")))).task("t1").wait()
        self.assertEqual(result.failure, "exited with 2\n\ufffd[2Jno")


class Saved(Case):
    DATA = b"0123456789" * 1_000_000

    def result(self, *answers, **described):
        self.server = self.node(finished(stdout={**stream(self.DATA, inline=2), **described}), *answers)
        with mock.patch("ecs._result._MOST_ON_AGENT", 100):
            result = self.client(self.server).task("t1").wait()
        self.assertEqual(len(self.server.seen), 1, "large output was fetched before its use")
        result.record["stored"] = True
        return result

    def test_a_download_outlasts_breaks_and_an_outage_of_the_store(self):
        outage = [problem(503, "unreachable", "60")] * 4
        first = answer(self.DATA[2:5_000_000], 206, length=len(self.DATA) - 2)
        self.result(*outage, first, *outage, answer(self.DATA[5_000_000:], 206)).save_stdout(self.dir / "out")
        self.assertTrue((self.dir / "out").read_bytes() == self.DATA)
        headers, sha256 = self.server.seen[-1].headers, stream(self.DATA)["sha256"]
        self.assertEqual((headers["Range"], headers["If-Range"]), ("bytes=5000000-", f'"{sha256}"'))

    def test_a_failure_leaves_the_old_file(self):
        begun = answer(self.DATA[2:9], 206, length=100)
        for kind, answers in {
            "hash": [answer(b"x" + self.DATA[3:], 206)],
            "is lost": [begun, problem(410, "output_lost")],
            "stopped after 9 of 10000000 bytes": [begun, *[problem(503, "unreachable", "60")] * 6],
        }.items():
            (self.dir / "out").write_text("old")
            self.assertRaisesRegex(ecs.Error, kind, self.result(*answers).save_stdout, self.dir / "out")
            self.assertEqual({file.name: file.read_text() for file in self.dir.iterdir()}, {"out": "old"})

    def test_what_was_kept_of_truncated_output_is_saved(self):
        file, result = io.BytesIO(), self.result(answer(self.DATA[2:], 206), truncated=True)
        self.assertRaises(ecs.OutputTruncated, result.save_stdout, file)
        self.assertTrue(file.getvalue() == self.DATA)


class Followed(Case):
    def test_it_continues_on_another_node_after_the_last_whole_event(self):
        first, second = self.node(events(output(1, "a"), breaks=True)), self.node(events(output(2, "b"), end(2)))
        self.assertEqual([chunk.data for chunk in self.client(first, second).task("t1").follow()], [b"a", b"b"])
        self.assertEqual(second.seen[0].headers["Last-Event-ID"], "1")

    def test_a_silent_task_is_followed_through_any_number_of_connections(self):
        node = self.node(*[events(), answer({"state": "running"})] * 20, events(output(1, "a"), end(1)))
        self.assertEqual(len(list(self.client(node).task("t1").follow())), 1)

    def test_it_gives_up_if_no_connection_brings_the_end(self):
        with self.assertRaises(ecs.Unreachable):
            list(self.client(self.node(*[events(), finished()] * 20)).task("t1").follow())

    def test_missed_output_is_an_error(self):
        for last, kind in (end(5, truncated=True), ecs.OutputTruncated), (end(2, attempt=2), ecs.OutputLost):
            node = self.node(events(output(1, "a"), output(2, "a", attempt=2), last))
            with self.assertRaises(kind):
                list(self.client(node).task("t1").follow())

    def test_run_hands_over_the_result_although_output_was_missed(self):
        node = self.node(ACCEPTED, events(output(1, "a"), end(5)), finished(exit_code=3))
        with self.assertRaises(ecs.OutputLost) as raised:
            self.client(node).run("image", on_output=lambda chunk: None)
        self.assertEqual(raised.exception.result.exit_code, 3)
        self.assertEqual([seen.method for seen in node.seen], ["POST", "GET", "GET"])

    def test_an_error_in_on_output_cancels_the_task(self):
        def fail(chunk):
            raise ecs.OutputLost("of another task")

        node = self.node(ACCEPTED, events(output(1, "a"), end(1)), finished())
        self.assertRaises(ecs.OutputLost, self.client(node).run, "image", on_output=fail)
        self.assertEqual(node.seen[-1].path, "/v2/tasks/t1/cancel")
