"""Stored secrets reach the cluster as they were meant, and no error shows a value."""

import json
import traceback
from typing import Any

import ecs
from fake import ACCEPTED, Case, answer

RECORD = {"name": "A", "owner": "team:a", "version": 1, "created_at": "t", "updated_at": "t", "updated_by": "key"}


class Secrets(Case):
    def test_set_list_and_remove(self) -> None:
        bound = {**RECORD, "hosts": ["a.test"], "basic_user": "me", "added_later": 1}
        node = self.node(answer(RECORD), answer(bound), answer({"secrets": [bound]}), answer({}))
        client = self.client(node)
        self.assertEqual(client.set_secret("A", "ä\n").hosts, [])
        stored = client.set_secret("A", "v", hosts=("a.test",), basic_user="me")
        self.assertEqual(stored, ecs.Secret("A", "team:a", 1, "t", "t", "key", ["a.test"], basic_user="me"))
        self.assertEqual(client.secrets(owner="*"), [stored])
        client.remove_secret("A", owner="team:a")
        self.assertEqual(
            [json.loads(seen.body) for seen in node.seen[:2]],
            [{"value": "ä\n"}, {"value": "v", "hosts": ["a.test"], "basic_user": "me"}],
        )
        self.assertEqual([seen.query for seen in node.seen[2:]], [{"owner": "*"}, {"owner": "team:a"}])

    def test_the_option_takes_names_or_variables(self) -> None:
        node = self.node(ACCEPTED, ACCEPTED)
        client = self.client(node)
        client.submit("image", secrets=["B", "A"])
        client.submit("image", secrets={"TOKEN": "A"})
        self.assertEqual([json.loads(seen.body)["secrets"] for seen in node.seen], [["A", "B"], ["TOKEN=A"]])
        self.assertRaisesRegex(TypeError, "secrets: expected a list", client.sandbox, "image", secrets="TOKEN")

    def test_mistakes_do_not_show_the_value(self) -> None:
        client, value = self.client(self.node()), "hunter2!"
        mistakes: list[tuple[str, Any, Any, Any]] = [
            ("the name of a secret", value, "A", None),
            ("not bytes", "A", value.encode(), None),
            ("64 KiB", "A", value * 9000, None),
            ("surrogates", "A", value + "\udcff", None),
            ("hosts: expected a list", "A", value, "a.test"),
        ]
        for says, name, given, hosts in mistakes:
            with self.assertRaisesRegex((TypeError, ValueError), says) as caught:
                client.set_secret(name, given, hosts=hosts)
            self.assertNotIn(value, "".join(traceback.format_exception(None, caught.exception, None)))
