"""Failing over, repeating and errors."""

import os
import ssl
import threading
import time
import unittest
from pathlib import Path
from unittest import mock

import ecs
from fake import ACCEPTED, CUT, Case, answer, finished, problem, stream


class Repeating(Case):
    def test_a_submission_goes_to_the_next_node_with_the_same_key(self):
        nodes = self.node(CUT), self.node(problem(503, "outcome_unknown")), self.node(ACCEPTED, ACCEPTED)
        client = self.client(*nodes)
        client.submit("image")
        client.submit("image")
        keys = [seen.headers["Idempotency-Key"] for node in nodes for seen in node.seen]
        self.assertEqual([len(node.seen) for node in nodes], [1, 1, 2])
        self.assertEqual(keys[:3], [keys[0]] * 3)
        self.assertNotEqual(keys[3], keys[0])
        self.assertEqual(self.pauses, [])

    def test_retry_after_is_obeyed_and_a_limit_is_not_tried_elsewhere(self):
        for refusal in problem(429, "rate_limited", "7"), problem(503, "queue_full", "7"):
            self.pauses.clear()
            first, second = self.node(refusal, ACCEPTED), self.node()
            self.client(first, second).submit("image")
            self.assertEqual((self.pauses, second.seen), ([7], []))

    def test_a_pause_beyond_the_patience_fails_at_once(self):
        for retry_after in "300", "Fri, 01 Jan 2100 00:00:00 GMT":
            with self.assertRaises(ecs.RateLimited) as raised:
                self.client(self.node(problem(429, "quota_exceeded", retry_after))).submit("image")
            self.assertGreaterEqual(raised.exception.retry_after, 300)
        self.assertEqual(self.pauses, [])

    def test_the_patience_ends(self):
        node = self.node(*[CUT] * 100)
        with self.assertRaisesRegex(ecs.Unreachable, node.url):
            self.client(node, patience=10).submit("image")
        self.assertTrue(8 <= sum(self.pauses) <= 10, self.pauses)

    def test_a_submission_without_an_answer_names_its_key(self):
        for call in (
            lambda client, **key: client.submit("image", files={"/a": b"a"}, **key),
            lambda client, **key: client.submit_batch("image", [], ["a"], files={"/a": b"a"}, **key),
            lambda client, **key: client.batch("0b0").retry(**key),
        ):
            for failure in CUT, problem(503, "outcome_unknown"), problem(500, "internal"):
                node = self.node(failure, ACCEPTED)
                client = self.client(node, patience=0)
                with self.assertRaisesRegex(ecs.Error, "may have been accepted") as raised:
                    call(client)
                key = raised.exception.idempotency_key
                self.assertIn(f"idempotency_key={key!r}", str(raised.exception))
                call(client, idempotency_key=key)
                self.assertEqual([seen.headers["Idempotency-Key"] for seen in node.seen], [key, key])
                self.assertIn(node.seen[0].body, (None, node.seen[1].body))  # None: refused before it was read

    def test_a_refusal_for_lack_of_room_is_definite(self):
        with self.assertRaises(ecs.RateLimited) as raised:
            self.client(self.node(problem(429, "no_room", "60"))).submit("image")
        self.assertNotIn("may have been accepted", str(raised.exception))

    def test_a_wait_outlasts_a_proxy_that_cuts_it(self):
        node = self.node(*[answer(b"<html>", 504), ACCEPTED] * 30, finished())
        self.assertTrue(self.client(node, patience=1).task("t1").wait().ok)
        self.assertEqual(["wait" in seen.query for seen in node.seen], [True, False] * 30 + [True])

    def test_the_error_of_a_proxy_names_it_and_the_remedy(self) -> None:
        for status, remedy in {413: "client_max_body_size 0", 502: "control nodes run", 404: "endpoint"}.items():
            with self.assertRaisesRegex(ecs.APIError, f"a proxy .*{remedy}"):
                self.client(self.node(answer(b"<html>", status)), patience=0).submit("image")
        for own in (problem(413, "too_large"), answer(b"", 413, **{"X-Correlation-ID": "c1"})):
            with self.assertRaises(ecs.InvalidRequest) as raised:
                self.client(self.node(own)).submit("image")
            self.assertNotIn("proxy", str(raised.exception))

    def test_a_wait_has_a_timeout(self):
        with self.assertRaises(ecs.WaitTimeout) as raised:
            self.client(self.node(*[ACCEPTED] * 20)).task("t1").wait(timeout=3)
        self.assertEqual((sum(self.pauses), raised.exception.task), (3, "t1"))

    def test_an_outage_does_not_cancel_the_task(self):
        node = self.node(ACCEPTED, problem(503, "no_leader", "60"))
        with self.assertRaisesRegex(ecs.Unavailable, r"client.task\('t1'\)"):
            self.client(node).run("image")
        self.assertEqual(len(node.seen), 2)

    def test_an_internal_error_does_not_cancel_the_work(self):
        stored = answer({"id": "0b1", "counts": {"items": 2}})
        for accepted, call, ids in [
            (ACCEPTED, lambda client: client.run("image"), ("t1", None)),
            (stored, lambda client: list(client.map("image", [], ["a", "b"])), (None, "0b1")),
        ]:
            node = self.node(accepted, problem(500, "internal"), answer({}))
            with self.assertRaises(ecs.APIError) as raised:
                call(self.client(node))
            self.assertEqual((raised.exception.task, raised.exception.batch, len(node.seen)), (*ids, 2))

    def test_a_timeout_ends_a_wait_during_an_outage(self):
        for failure in CUT, problem(503, "no_leader", "15"):
            self.pauses.clear()
            with self.assertRaisesRegex(ecs.WaitTimeout, "no control node responds|The title") as raised:
                self.client(self.node(*[failure] * 100)).batch("0b1").wait(timeout=3)
            self.assertAlmostEqual(sum(self.pauses), 3)
            self.assertEqual(raised.exception.batch, "0b1")

    def test_an_outage_ends_a_wait_with_a_long_timeout(self):
        self.assertRaises(ecs.Unreachable, self.client(self.node(*[CUT] * 100)).task("t1").wait, timeout=300)

    def test_a_long_poll_takes_none_of_the_patience(self):
        def cut_late():
            self.pauses.append(19)
            return CUT

        self.assertTrue(self.client(self.node(cut_late, CUT, CUT, finished()), patience=5).task("t1").wait().ok)


class FrozenNodes(Case):
    """They accept connections, but do not respond. This takes real time."""

    def setUp(self):
        self.clock = time.monotonic
        super().setUp()
        self.thawed = threading.Event()
        self.addCleanup(self.thawed.set)
        for patch in mock.patch("time.monotonic", self.clock), mock.patch("ecs._endpoint.LATE", 0.3):
            patch.start()
            self.addCleanup(patch.stop)
        self.began = self.clock()

    def tearDown(self):
        self.assertLess(self.clock() - self.began, 10)

    def freeze(self):
        self.thawed.wait()
        return CUT

    def test_a_timeout_ends_the_wait_and_the_next_one_asks_another_node(self):
        task = self.client(self.node(self.freeze), self.node(self.freeze), self.node(finished())).task("t1")
        for timeout in 0.1, 0:
            self.assertRaises(ecs.WaitTimeout, task.wait, timeout=timeout)
        self.assertTrue(task.wait(timeout=5).ok)

    def test_output_is_fetched_later_if_the_time_is_over(self):
        node = self.node(finished(stdout=stream(b"ab", inline=1)), self.freeze, answer(b"b", 206))
        self.assertEqual(self.client(node).task("t1").wait(timeout=2).stdout, b"ab")

    def test_a_timeout_ends_the_wait_for_an_upload(self):
        again = answer({"state": "running", "attempts": [{"number": 1}, {"number": 2}]})
        node = self.node(ACCEPTED, answer({}), again, self.freeze)
        task = self.client(node).submit("image", files={"/big": os.urandom(400_000)})
        self.assertRaises(ecs.WaitTimeout, task.wait, timeout=0.1)


class Errors(Case):
    def test_they_are_typed_and_carry_the_message(self):
        kinds = {400: ecs.InvalidRequest, 401: ecs.Unauthorized, 403: ecs.Forbidden, 404: ecs.NotFound,
                 409: ecs.Conflict, 422: ecs.InvalidRequest, 500: ecs.APIError}
        for status, kind in kinds.items():
            faults = [{"pointer": "/image", "detail": "is wrong"}]
            node = self.node(problem(status, "code", detail="why", cid="c1", task="t0", errors=faults))
            with self.assertRaises(ecs.APIError) as raised:
                self.client(node, node).task("t1").status()
            error = raised.exception
            self.assertIs(type(error), kind)
            self.assertEqual(str(error), "The title: why; /image is wrong (cid c1)")
            self.assertEqual((error.status, error.code, error.task, len(node.seen)), (status, "code", "t0", 1))

    def test_no_redirect_is_followed(self):
        other = self.node(ACCEPTED)
        for status in 301, 302, 307:
            with self.assertRaisesRegex(ecs.APIError, "redirect"):
                self.client(self.node(answer(b"", status, Location=other.url))).task("t1").status()
        self.assertEqual(other.seen, [])

    def test_mistakes_in_a_call_are_named(self):
        client = self.client(self.node())
        for message, call in {
            "did you mean 'memory'": lambda: client.run("image", memroy=1),
            "command: expected a list": lambda: client.run("image", "echo hi"),
            "outputs: expected a list": lambda: client.run("image", outputs="/out"),
            "env: the variable 'N'": lambda: client.run("image", env={"N": 1}),
            "with the option files": lambda: client.run("image", stdin=bytes(5 << 20)),
            "not an absolute path": lambda: client.run("image", files={"job.py": b""}),
            "inputs: expected a list": lambda: client.map("image", [], "abc"),
            r"inputs\[1\]: expected a string": lambda: client.map("image", [], ["a", None]),
            r"inputs\[0\]: .*surrogates": lambda: client.map("image", [], ["\udcff"]),
            "2 arguments can't": lambda: client.map("image", ["-x={}"], [["a", "b"]]),
            "at least one input": lambda: client.submit_batch("image", [], []),
            "idempotency key": lambda: client.run("image", idempotency_key="a\nb"),
            "retry: expected a number or a dictionary": lambda: client.run("image", retry="3"),
            "labels: expected a dictionary": lambda: client.run("image", labels=["a=b"]),
            "stdin: .*read a file first": lambda: client.run("image", stdin=self.dir),
            "timeout: expected seconds": lambda: client.run("image", timeout=(3, 10)),
            "not an id": lambda: client.task(".."),
        }.items():
            with self.subTest(message), self.assertRaisesRegex((TypeError, ValueError), message):
                call()

    def test_text_that_is_not_unicode_does_not_expose_the_request(self):
        client, secret = self.client(self.node()), {"TOKEN": "hush"}
        for call in client.run, lambda *args, **options: client.map(*args, ["a"], **options):
            with self.assertRaises(ValueError) as raised:
                call("image", ["cat", "\udcff"], secret_env=secret)
            self.assertNotIn("hush", repr(raised.exception))
            self.assertIsNone(raised.exception.__context__)


class Connections(Case):
    certificates = os.environ.get("ECS_TEST_TLS")

    @unittest.skipUnless(certificates, "Python can't create certificates, so TestPythonClient provides them")
    def test_the_certificate_is_verified(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{self.certificates}/node.pem")
        node = self.node(answer({"id": "0b1"}), tls=tls)
        with self.assertRaisesRegex(ecs.Unreachable, "ECS_CA_CERT"):
            self.client(node).submit("image")
        self.assertEqual((node.seen, self.pauses), ([], []))
        batch = self.client(node, ca_cert=f"{self.certificates}/ca.crt").submit_batch("image", [], ["x" * 99999] * 10)
        self.assertEqual((batch.id, node.seen[0].body.count(b"\n")), ("0b1", 11))

    @unittest.skipUnless(certificates, "Python can't create certificates, so TestPythonClient provides them")
    def test_the_authority_is_read_as_editors_save_it(self):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(f"{self.certificates}/node.pem")
        node, saved = self.node(ACCEPTED, ACCEPTED, tls=tls), self.dir / "saved.crt"
        text = "# Z\xfcrich\n" + Path(self.certificates, "ca.crt").read_text()
        for encoding in "utf-8-sig", "utf-16":
            saved.write_bytes(text.replace("\n", "\r\n").encode(encoding))
            self.client(node, ca_cert=saved).submit("image")
        saved.write_bytes("".encode("utf-16"))
        with self.assertRaisesRegex(ecs.ConfigError, "saved.crt can't be read"):
            self.client(node, ca_cert=saved)

    def test_a_proxy_is_used_for_other_machines(self):
        proxy, local = self.node(ACCEPTED), self.node(ACCEPTED)
        os.environ["HTTP_PROXY"] = proxy.url.replace("//", "//user:pass@")
        self.client(local).submit("image")
        with ecs.Client("http://ecs.invalid:8448", key="key", secret="secret") as client:
            client.submit("image")
        [seen] = proxy.seen
        self.assertEqual(seen.headers["Host"], "ecs.invalid:8448")
        self.assertEqual(seen.headers["Proxy-Authorization"], "Basic dXNlcjpwYXNz")
