"""An ID token is traded for a credential, which the client then uses."""

import json

import ecs
from ecs._endpoint import basic
from fake import Case, answer


class Login(Case):
    def test_the_client_uses_the_credential(self) -> None:
        node = self.node(answer({"key": "rule~ann@example.com", "secret": "a.b"}), answer({"secrets": []}))
        with ecs.login(node.url, "x.y.z", rule="staff") as client:
            client.secrets()
        self.assertEqual(json.loads(node.seen[0].body), {"token": "x.y.z", "rule": "staff"})
        self.assertEqual(node.seen[1].headers["Authorization"], basic("rule~ann@example.com", "a.b"))

    def test_a_token_is_not_sent_over_plain_http(self) -> None:
        with self.assertRaisesRegex(ValueError, "plain HTTP"):
            ecs.login("ecs.invalid:8448", "x.y.z")
