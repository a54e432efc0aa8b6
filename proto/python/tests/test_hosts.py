"""An egress allowlist reaches the cluster as it was meant, and refused hosts come back."""

import json

import ecs
from fake import ACCEPTED, Case, answer, finished, problem

REFUSED = [{"host": "b.test:22", "reason": "not_listed", "last_at": "2030-01-01T00:00:00Z"}]
AS_OBJECTS = [ecs.RefusedHost("b.test:22", "not_listed", "2030-01-01T00:00:00Z")]


class Hosts(Case):
    def test_a_result_has_the_refused_hosts(self) -> None:
        node = self.node(ACCEPTED, finished(refused_hosts=REFUSED), ACCEPTED, finished())
        self.assertEqual(self.client(node).run("image", allow_hosts=("a.test",)).refused_hosts, AS_OBJECTS)
        self.assertEqual(json.loads(node.seen[0].body)["allow_hosts"], ["a.test"])
        self.assertEqual(self.client(node).run("image").refused_hosts, [])

    def test_a_failure_without_a_hint_names_the_hosts(self) -> None:
        down = [{**REFUSED[0], "reason": "connection_refused"}]
        node = self.node(ACCEPTED, finished(exit_code=1, refused_hosts=down))
        self.assertIn("could not reach b.test:22 (connection refused)", self.client(node).run("image").failure)

    def test_a_list_may_be_the_lines_of_a_file(self) -> None:
        lines = ["\ufeff# ours\r\n", "a.test  # not b.test\r\n", " \r\n", "c.test, d.test"]
        node = self.node(ACCEPTED, answer({"network": "hosts"}))
        self.client(node).submit("image", allow_hosts=lines)
        self.client(node).find_sandbox("t1").set_allowed_hosts(lines)
        for sent in node.seen:
            self.assertEqual(json.loads(sent.body)["allow_hosts"], ["a.test", "c.test", "d.test"])

    def test_an_empty_list_is_a_closed_network(self) -> None:
        node = self.node(ACCEPTED)
        self.client(node).submit("image", allow_hosts=[])
        self.assertEqual(json.loads(node.seen[0].body), {"image": "image", "allow_hosts": [], "network": "hosts"})

    def test_a_retry_sends_its_list_even_if_that_is_empty(self) -> None:
        for hosts in ["a.test"], []:
            node = self.node(answer({"id": "again"}))
            self.client(node).batch("0first").retry(allow_hosts=hosts)
            self.assertEqual(json.loads(node.seen[0].body), {"allow_hosts": hosts})

    def test_a_string_is_no_list(self) -> None:
        client = self.client(self.node())
        self.assertRaisesRegex(TypeError, "allow_hosts: expected a list", client.sandbox, "image", allow_hosts="a.test")
        self.assertRaisesRegex(TypeError, "expected a list", client.find_sandbox("t1").set_allowed_hosts, "a.test")

    def test_the_list_of_a_sandbox_is_read_and_closed(self) -> None:
        before = answer({"network": "hosts", "allow_hosts": ["a.test"], "refused_hosts": REFUSED})
        node = self.node(before, answer({"network": "hosts", "allow_hosts": [], "refused_hosts": []}))
        box = self.client(node).find_sandbox("t1")
        self.assertEqual(box.network(), ecs.Network("hosts", ["a.test"], AS_OBJECTS))
        self.assertEqual(box.set_allowed_hosts([]), ecs.Network("hosts", [], []))
        sent = node.seen[1]
        self.assertEqual((sent.method, sent.path, sent.body), ("PUT", "/v2/tasks/t1/network", b'{"allow_hosts":[]}'))

    def test_an_older_cluster_is_named_as_the_cause(self) -> None:
        fault = {"pointer": "/allow_hosts", "detail": "is not a known member of this request"}
        client = self.client(self.node(problem(400, "invalid_task", errors=[fault])))
        self.assertRaisesRegex(ecs.InvalidRequest, "too old", client.submit, "image", allow_hosts=["a.test"])
