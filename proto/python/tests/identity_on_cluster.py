"""The tokens of tasks on the real cluster of on_cluster.py."""

import asyncio
import base64
import json

import ecs
from on_cluster import IMAGE, Case

AUDIENCE = "https://vault.example.com"
PRINT = ["cat", "/.ecs/identity/vault"]


class Tokens(Case):
    def check(self, token: str, identity: ecs.Identity, audience: str = AUDIENCE) -> None:
        header, claims = (json.loads(base64.urlsafe_b64decode(part + "==")) for part in token.split(".")[:2])
        self.assertEqual((claims["iss"], claims["sub"]), (identity.issuer, identity.subject))
        self.assertIn(claims["aud"], (audience, [audience]))
        self.assertEqual((header["kid"], "signing"), (identity.keys[0].jwk["kid"], identity.keys[0].state))

    def test_a_task(self) -> None:
        identity = self.client.identity()
        self.check(self.client.run(IMAGE, PRINT, identity=[f"vault={AUDIENCE}"]).check().text, identity)
        self.assertEqual(self.client.identity(owner=identity.owner), identity)
        self.assertFalse(self.client.run(IMAGE, PRINT).ok)

    def test_only_the_clouds_have_a_default_audience(self) -> None:
        role = {"AWS_ROLE_ARN": "arn:aws:iam::123456789012:role/test"}  # the cluster has no setting for it
        result = self.client.run(IMAGE, ["cat", "/.ecs/identity/aws"], identity={"aws": None}, env=role)
        self.check(result.check().text, self.client.identity(), "sts.amazonaws.com")
        self.assertRaises(ecs.InvalidRequest, self.client.run, IMAGE, PRINT, identity={"vault": None})

    def test_a_batch(self) -> None:
        [result] = self.client.map(IMAGE, PRINT[:1], PRINT[1:], identity={"vault": AUDIENCE})
        self.check(result.check().text, self.client.identity())

    def test_a_schedule(self) -> None:
        schedule = self.client.set_schedule("0 3 29 2 *", IMAGE, PRINT, name="token", identity={"vault": AUDIENCE})
        self.addCleanup(schedule.delete)
        [result] = schedule.start().results()
        self.check(result.check().text, self.client.identity())

    def test_a_sandbox_with_asyncio(self) -> None:
        async def main() -> None:
            async with ecs.AsyncClient(patience=120) as client:
                async with await client.sandbox(IMAGE, identity={"vault": AUDIENCE}) as box:
                    self.check((await box.run(PRINT)).check().text, await client.identity())

        asyncio.run(main())
