"""A fork leaves no copy that its caller does not know, and a failed resume is not begun again."""

import contextlib
import http.client
import json
import socket

import ecs
from fake import ACCEPTED, CUT, Case, answer, problem

PARTIAL = answer({"tasks": [{"id": "t2"}], "refused": {"status": 429, "code": "quota_exceeded"}}, 202)


class Pauses(Case):
    def test_a_partial_fork_is_undone(self) -> None:
        node = self.node(CUT, PARTIAL, ACCEPTED)
        self.assertRaisesRegex(ecs.RateLimited, "1 of 3 copies", self.client(node).find_sandbox("t1").fork, 3)
        first, second, last = node.seen
        self.assertEqual(first.headers.get("Idempotency-Key", ""), second.headers["Idempotency-Key"])
        self.assertEqual(last.path, "/v2/tasks/t2/cancel")

    def test_a_block_sends_nothing_after_a_failed_pause_unless_none_can_work(self) -> None:
        for code, last in (("forbidden", "pause"), ("no_object_store", "cancel")):
            node = self.node(problem(409, code), answer({"state": "finished"}))
            with self.assertLogs("ecs") if last == "pause" else contextlib.nullcontext():
                with self.assertRaises(ecs.Conflict), self.client(node).find_sandbox("t1") as box:
                    box.pause()
            self.assertEqual(node.seen[-1].path, "/v2/tasks/t1/" + last)

    def test_a_block_looks_first_if_the_node_is_too_old_to_decide(self) -> None:
        node = self.node(problem(400, "bad_request"), answer({"state": "pending", "paused": {"cause": "request"}}))
        with self.assertLogs("ecs"), self.client(node).find_sandbox("t1"):
            pass
        self.assertEqual([request.method for request in node.seen], ["POST", "GET"])

    def test_a_partial_fork_with_a_key_stays(self) -> None:
        node = self.node(PARTIAL)
        self.assertRaises(ecs.RateLimited, self.client(node).find_sandbox("t1").fork, 3, idempotency_key="k")
        self.assertEqual(len(node.seen), 1)

    def test_a_resume_that_fails_late(self) -> None:
        paused = json.dumps({"state": "pending", "paused": {"reason": "no room"}})
        events = answer(f"id: 1\nevent: state\ndata: {paused}\n\n".encode())
        before = answer(paused.encode())
        node = self.node(before, ACCEPTED, events, before)
        self.assertRaisesRegex(ecs.Paused, "no room", self.client(node).find_sandbox("t1").resume)
        self.assertEqual([request.method for request in node.seen], ["GET", "POST", "GET", "GET"])
        self.client(self.node(before, ACCEPTED, events, answer({"state": "running"}))).find_sandbox("t1").resume()

    def test_a_command_that_was_cut_off_is_neither_repeated_nor_killed(self) -> None:
        node = self.node(answer({"state": "running"}, 202), problem(409, "restarted"))
        self.assertRaises(ecs.Restarted, self.client(node).find_sandbox("t1").run, "true")
        self.assertEqual(len(node.seen), 2)

    def test_a_rollback_is_not_hidden_by_a_retry(self) -> None:
        node = self.node(problem(409, "rolled_back"))
        self.assertRaises(ecs.RolledBack, self.client(node).find_sandbox("t1").run, "true")
        self.assertEqual(len(node.seen), 1)

    def test_a_command_says_that_it_is_repeated_once_it_may_have_started(self) -> None:
        waiting = problem(503, "not_ready")
        node = self.node(waiting, CUT, waiting, problem(409, "restarted"))
        self.assertRaises(ecs.Restarted, self.client(node).find_sandbox("t1").run, "true")
        told = [request.headers.get("X-ECS-Repeated-After") for request in node.seen]
        self.assertEqual(told[:2], [None, None])
        self.assertRegex(f"{told[2]} {told[3]}", r"^\d+ms \d+ms$")

    def test_a_connection_that_has_ended_while_idle_does_not_count_as_a_try(self) -> None:
        node = self.node(ACCEPTED)
        box = self.client(node).find_sandbox("t1")
        ended = http.client.HTTPConnection("127.0.0.1")
        ended.sock, peer = socket.socketpair()
        peer.close()
        box._transport.endpoints[0]._idle.append(ended)
        box.start("true")
        self.assertIsNone(node.seen[0].headers.get("X-ECS-Repeated-After"))
