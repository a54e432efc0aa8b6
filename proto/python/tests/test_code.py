"""Code never runs twice, and a mistake makes no port public."""

import pickle

import ecs
from ecs._duration import seconds
from fake import CUT, Case, answer, problem

RECORD = {"stdout": "", "stderr": "", "results": [], "execution_count": 1, "truncated": False, "timed_out": False}
DONE = answer(RECORD)


class Code(Case):
    def test_code_that_may_have_run_is_not_repeated(self) -> None:
        for fault in (CUT, answer(b"{", length=9), answer(b"a proxy's page", 504), problem(503, "unavailable")):
            for earlier in (0, 1):  # on a new connection, and on one that was kept
                node, other = self.node(*[DONE] * earlier, fault, DONE), self.node(DONE)
                box = self.client(node, other).find_sandbox("t1")
                if earlier:
                    box.run_code("1")
                self.assertRaises(ecs.Uncertain, box.run_code, "1")
                self.assertEqual((len(node.seen), other.seen), (earlier + 1, []))

    def test_code_that_was_refused_is_repeated(self) -> None:
        node = self.node(problem(503, "not_ready"), problem(429, "rate_limited"), DONE)
        self.assertTrue(self.client(node).find_sandbox("t1").run_code("1").ok)

    def test_the_end_of_a_stream_does_not_pass_for_all_of_it(self) -> None:
        node = self.node(answer({**RECORD, "stdout": "end", "stderr": "all", "stdout_truncated": True}))
        result = self.client(node).find_sandbox("t1").run_code("1")
        with self.assertRaises(ecs.OutputTruncated) as raised:
            result.stdout
        self.assertEqual((raised.exception.tail, result.stderr), (b"end", "all"))

    def test_the_client_waits_as_long_as_the_code_may_run(self) -> None:
        for text, want in {"1h": 3600, "1m30.5s": 90.5, "500ms": 0.5, ".5h": 1800, "soon": None, "1d": 86400}.items():
            self.assertEqual(seconds(text), want)

    def test_a_hostile_result(self) -> None:
        error = {"name": "E\x1b[2J", "value": "v" * 10**5, "traceback": "\x07" * 10**5}
        node = self.node(answer({**RECORD, "error": error, "results": [{"data": {"image/png": "ä"}, "main": True}]}))
        result = pickle.loads(pickle.dumps(self.client(node).find_sandbox("t1").run_code("1")))
        self.assertEqual((result.text, result.results[0].png), (None, None))
        self.assertRaisesRegex(ecs.CodeFailed, r"^[^\x1b\x07]{1,3000}$", result.check)

    def test_an_older_cluster(self) -> None:
        box = self.client(self.node(problem(404, "not_found", detail="there is no such path"))).find_sandbox("t1")
        self.assertRaisesRegex(ecs.NotFound, "too old", box.run_code, "1")

    def test_wrong_ports_are_not_sent(self) -> None:
        client = self.client(self.node())
        for port in (0, False, "80", 65536, None):
            self.assertRaises((TypeError, ValueError), client.sandbox, "image", public_ports=[port])
            self.assertRaises((TypeError, ValueError), client.find_sandbox("t1").url, port)
