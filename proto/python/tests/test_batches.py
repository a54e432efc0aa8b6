"""The request for a batch, the order of its results, and who cancels it."""

import contextlib
import json
import tempfile
import warnings
from unittest import mock

import ecs
from fake import CUT, STORED, Case, answer, page, problem, stream


class Requests(Case):
    def lines(self, command, inputs, **options):
        node = self.node(CUT, STORED)
        self.client(node).submit_batch("image", command, iter(inputs), **options)
        self.assertEqual(*[(seen.body, seen.headers["Idempotency-Key"]) for seen in node.seen])
        return [json.loads(line) for line in node.seen[1].body.splitlines()]

    def test_inputs_have_three_forms(self):
        webhook = {"url": "https://example.com/", "secret": "s"}
        inputs = ["a b", ("c", "d"), ecs.Item(env={"A": "1"}, stdin=b"\xff")]
        self.assertEqual(self.lines(["cat"], inputs, parallel=2, webhook=webhook, timeout=1.5), [
            {"task": {"image": "image", "command": ["cat"], "timeouts": {"run": "1.5s"}}, "parallel": 2,
             "webhook": webhook},
            {"args": ["a b"]},
            {"args": ["c", "d"]},
            {"args": [], "env": ["A=1"], "stdin": {"encoding": "base64", "data": "/w=="}},
        ])

    def test_the_placeholder(self):
        for command, value, placeholder, shared, own in [
            (["cp", "{}", "-v", "/{}.{}"], "{}a", "{}", ["cp"], ["{}a", "-v", "/{}a.{}a"]),
            (["cp", "{}", "/to"], ["a", "b"], "{}", ["cp"], ["a", "b", "/to"]),
            (["jq", "{}"], "a", "", ["jq", "{}"], ["a"]),
            (["jq", "{}", "@", "-c"], "a", "@", ["jq", "{}"], ["a", "-c"]),
        ]:
            head, item = self.lines(command, [value], placeholder=placeholder)
            self.assertEqual((head["task"]["command"], item["args"]), (shared, own))

    def test_retries_rates_and_halting(self):
        for rate, halt, want in [
            (5, 3, (5, {"failures": 3})),
            ("30/m", "10%", (0.5, {"percent": 10})),
            ("1/10s", "now,fail=1", (0.1, {"failures": 1, "now": True})),
        ]:
            head, _ = self.lines([], ["a"], retry=3, rate=rate, halt=halt)
            self.assertEqual((head["rate"], head["halt"]), want)
            self.assertEqual(head["task"], {"image": "image", "retry": {"program": 3}})
        for name, value in ("rate", 0), ("rate", "fast"), ("halt", 0.1), ("halt", "101%"), ("halt", True):
            self.assertRaisesRegex(ValueError, f"^{name}: expected", self.lines, [], ["a"], **{name: value})

    def test_an_earlier_release_gets_no_names_and_no_body_for_a_retry(self):
        node = self.node(problem(400, "invalid_task", errors=[{"pointer": "/items/0/name"}]), STORED, STORED)
        self.client(node).submit_batch("image", ["-x={}"], ["a"]).retry()
        self.assertEqual((node.seen[1].body.splitlines()[1], node.seen[2].body), (b'{"args":["-x=a"]}', b""))

    def test_names_are_left_out_if_only_they_break_the_limit(self):
        inputs = ["a" * 100] * 10
        for limit, members in (3000, ["args", "name"]), (2330, ["args"]), (1400, ["args"]):
            with mock.patch("ecs._submission._MOST_BYTES", limit):
                self.assertEqual([list(line) for line in self.lines(["--text={}"], inputs)[1:]], [members] * 10)
        with mock.patch("ecs._submission._MOST_BYTES", 1400):
            self.assertRaisesRegex(ValueError, "1 GiB", self.lines, ["--text={}"], inputs * 2)
            dry_run, download = self.client(self.node()).dry_run, {"/out": self.dir}
            self.assertRaisesRegex(ValueError, "1 GiB", dry_run, "image", ["--text={}"], inputs, download=download)

    def test_an_empty_input_has_an_empty_name(self):
        for command, value, name, cells in [
            (["echo", "{}", "x"], "", "", {}), (["-t={a}"], {"a": ""}, "", {"a": ""}), (["echo"], ["", "x"], " x", {}),
        ]:
            _, item = self.lines(command, [value])
            [result] = self.client(self.node(page(4, 0, **item))).batch("0b1").results()
            self.assertEqual((result.name, result.cells), (name, cells))

    def test_the_warning_of_the_cluster_is_passed_on(self):
        client = self.client(self.node(*[answer({"id": "0b1", "warning": "not whole"})] * 2))
        self.assertWarnsRegex(UserWarning, "0b1: not whole", client.submit_batch, "image", [], ["a"])
        self.assertWarnsRegex(UserWarning, "0b1: not whole", client.batch("0b0").retry)

    def test_no_inputs_need_no_request(self):
        self.assertEqual(list(self.client(self.node()).map("image", ["true"], [])), [])


class Results(Case):
    def test_their_order(self):
        for in_memory in 1, 1 << 20:
            for ordered, want in (True, "0123"), (False, "1032"):
                node = self.node(STORED, page(2, 1, 0), page(2), CUT, page(4, 3, 2))
                with mock.patch("ecs._batch.IN_MEMORY", in_memory):
                    results = self.client(node).map("image", [], list("abcd"), ordered=ordered)
                    self.assertEqual("".join(result.text for result in results), want)
                self.assertEqual([seen.query["after"] for seen in node.seen[1:]], ["0", "2", "2", "2"])

    def test_the_room_for_early_ones_follows_what_is_waiting(self):
        files, spooled = [], tempfile.SpooledTemporaryFile

        def create(*args):
            files.append(spooled(*args))
            return files[-1]

        # Each even item ends three places late, so some result is always waiting.
        order = sorted(range(400), key=lambda i: i if i % 2 else i + 3.5)
        results = json.loads(page(400, *order, stderr=stream(bytes(1000)))[2])
        batch = self.client(self.node(answer(results))).batch("0b1")
        with mock.patch("ecs._batch.IN_MEMORY", 4000), mock.patch("tempfile.SpooledTemporaryFile", create):
            for index, result in zip(range(400), batch.results()):
                self.assertEqual((result.index, result.text), (index, str(index)))
                self.assertLess(sum(file.seek(0, 2) for file in files if not file.closed), 15_000)
        self.assertEqual((index, [file for file in files if not file.closed]), (399, []))

    def test_unsuccessful_ones_are_sorted_too(self):
        batch = self.client(self.node(page(4, 3, 1))).batch("0b1")
        self.assertEqual([result.index for result in batch.results(unsuccessful=True)], [1, 3])

    def test_failures_that_differ_only_in_their_inputs_are_one_group(self):
        messages = {"4": "status 404", "1": "line 1: no 1", "20": "line 1: no 20", "5": "status 505"}
        results = [
            {"original_index": i, "args": [arg], "outcome": "exited", "exit_code": 1, "stderr": stream(text.encode())}
            for i, (arg, text) in enumerate(messages.items())
        ]
        batch = self.client(self.node(answer({"results": results, "next": 4, "counts": {"items": 4}}))).batch("0")
        self.assertEqual([(g.name, g.indexes) for g in batch.failures()], [("1", [1, 2]), ("4", [0]), ("5", [3])])

    def test_a_forgotten_one_has_no_output(self):
        [result] = self.client(self.node(page(4, 0, forgotten=True, stdout=None))).batch("0b1").results()
        self.assertTrue(result.ok)
        self.assertRaises(ecs.OutputLost, lambda: result.stdout)
        self.assertRaises(ecs.OutputLost, result.read_file, "/out")

    def test_only_a_loop_that_is_left_early_cancels_a_batch_without_a_key(self):
        for taken, key, cancelled in (1, None, True), (4, None, False), (1, "key", False):
            node = self.node(STORED, page(4, 0, 1, 2, 3), answer({}))
            for _ in zip(range(taken), self.client(node).map("image", [], list("abcd"), idempotency_key=key)):
                pass
            self.assertEqual(node.seen[-1].path == "/v2/batches/0b1/cancel", cancelled)

    def away(self):
        """Return a node for which the first item's output and files are out of reach, and the results of `map`."""
        first = page(1, 0, stdout=stream(b"long", inline=1), outputs={"bytes": 1, "sha256": ""})
        node = self.node(STORED, first, *[problem(503, "unreachable", "60")] * 2, page(2, 1), answer({}))
        return node, self.client(node).map("image", [], list("abcd"))

    def test_output_that_is_out_of_reach_does_not_cancel_the_batch(self):
        for read in lambda result: result.stdout, lambda result: result.read_file("/out"):
            node, results = self.away()
            with self.assertRaises(ecs.Unavailable) as raised, contextlib.closing(results):
                for result in results:
                    read(result)
            self.assertNotEqual(node.seen[-1].path, "/v2/batches/0b1/cancel")
            self.assertEqual((raised.exception.task, raised.exception.batch), ("t0", "0b1"))
            self.assertIn("client.batch('0b1')", str(raised.exception))

    def test_a_loop_that_has_got_over_an_outage_cancels_again(self):
        node, results = self.away()
        self.assertRaises(ecs.Unavailable, lambda: next(results).stdout)
        next(results)
        results.close()
        self.assertEqual(node.seen[-1].path, "/v2/batches/0b1/cancel")


class Changes(Case):
    RECORD = {"id": "0b1", "state": "running", "paused": True, "counts": dict.fromkeys(
        ["items", "waiting", "running", "succeeded", "failed", "cancelled"], 0)}

    def test_only_what_is_given_changes(self):
        node = self.node(*[answer(self.RECORD)] * 4)
        batch = self.client(node).batch("0b1")
        self.assertTrue(batch.pause().paused)
        batch.resume()
        batch.update(rate="30/m")
        batch.update(parallel=2, rate="none")
        self.assertRaises(ValueError, batch.update)
        self.assertEqual({seen.path for seen in node.seen}, {"/v2/batches/0b1/update"})
        self.assertEqual([json.loads(seen.body) for seen in node.seen], [
            {"paused": True}, {"paused": False}, {"rate": 0.5}, {"parallel": 2, "rate": 0}])

    def test_whoever_waits_is_told_of_a_pause_once(self):
        first, second = (answer({**json.loads(page(i + 1, i)[2]), "paused": True}) for i in range(2))
        for answers, call in [
            ([first, second, page(4, 2, 3)], lambda batch: list(batch.results())),
            ([answer(self.RECORD), answer({**self.RECORD, "state": "finished"})], lambda batch: batch.wait()),
        ]:
            with self.assertLogs("ecs") as logs:
                call(self.client(self.node(*answers)).batch("0b1"))
            self.assertEqual(["is paused" in line for line in logs.output], [True])


class Failures(Case):
    HALTED = {"outcome": "cancelled", "exit_code": None, "reason": "its batch halted after 1 of 4 items had failed"}

    def early(self, *indexes, **members):
        """Return a page of a batch whose first item is still running."""
        body = json.loads(page(len(indexes), *indexes, **members)[2])
        return answer({**body, "counts": {"items": 4, "running": 1}})

    def test_the_first_one_is_shown_while_it_waits_for_its_turn(self):
        def last_page():
            shown.extend(logs.output)
            return page(4, 3, 0)

        node, shown = self.node(STORED, self.early(2, 1, exit_code=3, name="c"), last_page), []
        with self.assertLogs("ecs") as logs:
            self.assertEqual([result.index for result in self.client(node).map("i", [], range(4))], [0, 1, 2, 3])
        self.assertEqual(shown, ["WARNING:ecs:batch 0b1: the first failure is that of item 2, 'c': exited with 3"])

    def test_one_that_need_not_wait_is_not_shown(self):
        for pages in [self.early(0, 2, exit_code=3), page(4, 1, 3)], [page(4, 3, 2, 1, 0, exit_code=3)]:
            with mock.patch("logging.Logger.warning") as warning:
                list(self.client(self.node(*pages)).batch("0b1").results())
            warning.assert_not_called()

    def test_a_halted_batch_warns_once_and_lists_the_cancelled_items_last(self):
        batch = self.client(self.node(*[page(1, 0, exit_code=1), page(4, 1, 2, 3, **self.HALTED)] * 2)).batch("0b1")
        with warnings.catch_warnings(record=True) as notes:
            warnings.simplefilter("always", UserWarning)
            list(batch.results())
            self.assertEqual([group.indexes for group in batch.failures()], [[0], [1, 2, 3]])
        self.assertEqual(["halted after 1 of 4" in str(note.message) for note in notes], [True])

    def test_a_retry_says_that_it_leaves_downloaded_files_as_they_are(self):
        failed, download = page(4, 0, exit_code=1), {"/out": self.dir}
        client = self.client(self.node(answer({"id": "0saved"}), failed, *[STORED, failed] * 3))
        list(client.map("image", [], ["a"], download=download))
        with self.assertWarnsRegex(UserWarning, "earlier run.*download="):
            list(client.batch("0saved").retry().results())
        with warnings.catch_warnings():
            warnings.simplefilter("error", UserWarning)
            list(client.batch("0saved").retry().results(download={"/out": self.dir / "new"}))
            list(client.batch("0other").retry().results())
