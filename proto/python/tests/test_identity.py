"""The option `identity` reaches the cluster in one form, and `Client.identity` returns a record."""

import asyncio
import json
from typing import Any

import ecs
from fake import ACCEPTED, STORED, Case, answer, problem

RECORD = {"issuer": "https://ecs.test", "owner": "team:a", "subject": "sub"}
SENT = ["google", "vault=https://vault.test/?a=b"]


class Identities(Case):
    def test_a_list_a_set_and_a_dictionary_give_the_same_request(self) -> None:
        forms: list[Any] = [SENT[::-1], set(SENT), {"vault": "https://vault.test/?a=b", "google": None}]
        node = self.node(*[ACCEPTED] * len(forms))
        for form in forms:
            self.client(node).submit("image", identity=form)
        self.assertEqual([json.loads(seen.body)["identity"] for seen in node.seen], [SENT] * len(forms))

    def test_an_empty_audience_does_not_become_the_default(self) -> None:
        node = self.node(ACCEPTED)
        self.client(node).submit("image", identity={"aws": ""})
        self.assertEqual(json.loads(node.seen[0].body)["identity"], ["aws="])

    def test_a_batch_takes_the_option_but_its_retry_does_not(self) -> None:
        node = self.node(STORED)
        batch = self.client(node).submit_batch("image", ["echo"], ["a"], identity=SENT)
        self.assertEqual(json.loads(node.seen[0].body.splitlines()[0])["task"]["identity"], SENT)
        self.assertRaisesRegex(TypeError, "no option 'identity'", batch.retry, identity=SENT)

    def test_mistakes_send_nothing(self) -> None:
        node = self.node()
        mistakes: list[tuple[Any, str]] = [
            ("google", "identity: expected a list of strings, not str"),
            ([None], "identity: expected a string"),
            ({"google": True}, "identity: the token 'google' needs"),
            ({1: "a"}, "identity: the token 1 needs"),
            ({"a=b": None}, "must not contain '='"),
        ]
        for value, says in mistakes:
            self.assertRaisesRegex((TypeError, ValueError), says, self.client(node).sandbox, "image", identity=value)
        self.assertEqual(node.seen, [])

    def test_the_record(self) -> None:
        keys = [{"state": "signing", "jwk": {"kid": "2"}, "later": 1}, {"state": "retired", "jwk": {}, "until": "t"}]
        full = {**RECORD, "keys": keys, "default_issuer": True, "google_provider": "g", "aws_role": "r", "later": 1}
        node = self.node(answer(full), answer({**RECORD, "keys": None}), problem(403, "forbidden"))
        client = self.client(node)
        expected = [ecs.SigningKey("signing", {"kid": "2"}), ecs.SigningKey("retired", {}, "t")]
        self.assertEqual(client.identity(), ecs.Identity(*RECORD.values(), expected, True, "g", "r"))
        self.assertEqual(client.identity(owner="team:a"), ecs.Identity(*RECORD.values(), []))
        self.assertRaises(ecs.Forbidden, client.identity, owner="team:b")
        self.assertEqual({(seen.method, seen.path) for seen in node.seen}, {("GET", "/v2/identity")})
        self.assertEqual([seen.query for seen in node.seen], [{}, {"owner": "team:a"}, {"owner": "team:b"}])

    def test_asyncio(self) -> None:
        node = self.node(answer(RECORD), ACCEPTED)

        async def main() -> None:
            async with ecs.AsyncClient(node.url, key="key", secret="secret") as client:
                self.assertEqual((await client.identity()).subject, "sub")
                await client.submit("image", identity=SENT)

        asyncio.run(main())
        self.assertEqual(json.loads(node.seen[1].body)["identity"], SENT)
