"""Named runs and schedules on the real cluster of on_cluster.py."""

import asyncio
import os
import tarfile
from datetime import timedelta
from unittest import mock

import ecs
from on_cluster import IMAGE, Case, sh


class Names(Case):
    def test_a_run_with_its_retries_and_an_empty_one(self) -> None:
        def run(table: str) -> list[ecs.Result]:
            (self.dir / "t").write_bytes(table.encode())
            command, rows = sh('printf %s "$1$T"; [ "$T" -ge $2 ]') + ["{a}", "{n}"], ecs.read_table(self.dir / "t")
            return list(self.client.map(
                IMAGE, command, rows, name="prices", keep_columns=True, env={"T": "1"}, retention="1.5d"
            ))

        run('a,n,note\r\n"x\r\n",1,kept\r\n,,\r\ny,2,\r\nz,3,\r\n')
        batch = self.client.batch("prices")
        self.client.set_secret("two", "2")
        self.addCleanup(self.client.remove_secret, "two")
        batch.retry(secrets={"T": "two"}).wait()
        [last] = {batch.retry(secret_env={"T": "3"}, idempotency_key=batch.id).id for _ in range(2)}
        got = [(result.line, result.row[2], result.text) for result in batch.results()]
        self.assertEqual(got, [(2, "kept", "x\r\n1"), (5, "", "y2"), (6, "", "z3")])
        self.assertEqual((batch.retry().id, self.client.batch(last).retry(if_needed=True).id), (last, last))
        self.assertEqual(self.client.batch(batch.id).retry(if_needed=True).id, last)
        self.assertRaises(ecs.Conflict, self.client.batch(batch.id).retry)
        self.assertRegex(batch.status().image_digest or "", "^sha256:")

        self.assertEqual(run("a,n,note\n") + list(self.client.batch("prices").results()), [])
        self.assertEqual(self.client.batch("prices").retry().wait().record["columns"], ["a", "n", "note"])
        batch.delete()
        self.assertRaises(ecs.NotFound, self.client.batch(last).status)

    def test_an_item_knows_its_task(self) -> None:
        [result] = self.client.map(IMAGE, ["env"], ["A=1"])
        self.assertIn(f"ECS_TASK_ID={result.task}\n", result.text)

    def test_an_entrypoint_that_drops_arguments_gets_a_warning(self) -> None:
        image = os.environ["ECS_TEST_SHELL_IMAGE"]
        self.assertWarnsRegex(UserWarning, "shell form", self.client.run, image, ["a"])
        self.assertWarnsRegex(UserWarning, "shell form", list, self.client.map(image, [], ["a"]))


class Schedules(Case):
    def test_a_batch_with_files_that_are_sent_later(self) -> None:
        with mock.patch("ecs._submission.MOST_BATCH_FILES", 1):
            schedule = self.client.set_schedule(
                "0 3 29 2 *", IMAGE, ["cat", "/all", "/own"], [ecs.Item(files={"/own": b"b"})], files={"/all": b"a"},
                name="leap", time_zone="Europe/Berlin", secret_env={"S": "s"},
            )
        due = schedule.status().next[0]
        self.assertEqual((due.hour, due.utcoffset()), (3, timedelta(hours=1)))
        schedule.pause()
        self.assertIn(("leap", True), [(each.name, each.paused) for each in self.client.schedules()])
        schedule.resume()
        self.assertRaisesRegex(ecs.Error, "webhook/secret", schedule.adopt, webhook={"url": "", "secret": ""})
        self.assertWarnsRegex(UserWarning, "secret variables S", schedule.adopt)
        self.assertRaisesRegex(ecs.Error, "not due on 2025-01-31", schedule.start, at=due.date().replace(2025, 1, 31))
        self.assertIsNone(schedule.status().attention)
        self.assertEqual(schedule.start().id, schedule.status().runs[0]["batch"])
        self.assertEqual([result.text for result in self.client.batch("leap").results()], ["ab"])
        schedule.save_files(self.dir / "files.tar")
        with tarfile.open(self.dir / "files.tar") as files:
            self.assertEqual([os.path.basename(name) for name in files.getnames()], ["all", "own"])

        with self.assertLogs("ecs") as logs, self.assertWarnsRegex(UserWarning, "sun#1"):
            self.client.set_schedule("0 3 29 2 sun", IMAGE, ["echo", "{a}", "-"], [{"a": "1"}], name="leap")
        self.assertIn("cat /all /own", logs.output[0])
        self.assertEqual(schedule.status().command, ["echo", "{a}", "-"])
        self.assertEqual([item["args"] for item in schedule.items()], [["1", "-"]])
        self.assertWarnsRegex(UserWarning, "runs of its schedule", self.client.submit_batch, IMAGE, [], [], name="leap")
        self.assertEqual([result.text for result in self.client.batch("leap").results()], ["ab"])
        self.assertRaisesRegex(ecs.Error, "several batches", self.client.batch("leap").delete)
        schedule.delete()
        self.assertRaises(ecs.NotFound, schedule.status)

    def test_a_task_with_asyncio(self) -> None:
        async def main() -> None:
            async with ecs.AsyncClient(patience=120) as client:
                files = {"/f": os.urandom(400_000)}  # more than the request of a task can have
                schedule = await client.set_schedule("0 3 29 2 *", IMAGE, sh("wc -c </f"), name="one", files=files)
                started, found = await schedule.start(), client.batch("one")
                self.assertEqual([result.text async for result in found.results()], ["400000\n"])
                self.assertEqual(found.id, started.id)
                self.assertEqual([item async for item in schedule.items()], [{}])
                await client.schedule("one").delete()

        asyncio.run(main())
