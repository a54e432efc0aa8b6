"""Pauses and forks on the real cluster of on_cluster.py."""

import asyncio
import os
import time
import uuid
from collections.abc import Callable

import ecs
from on_cluster import IMAGE, Case


class Pauses(Case):
    def test_files_stay_and_processes_end(self) -> None:
        key, files = uuid.uuid4().hex, {"/large": os.urandom(400_000)}  # too large for the request
        with self.client.sandbox(IMAGE, files=files, paused_timeout=3600, idempotency_key=key) as box:
            box.write_file("/large", "changed")
            output = box.start("echo ready; sleep 300").follow()
            next(output)
            self.assertEqual(box.pause().cause, "request")
            self.assertRaises(ecs.Restarted, list, output)
            found = self.client.sandbox(IMAGE, files=files, paused_timeout=3600, idempotency_key=key)
            self.assertRaises(ecs.Paused, found.run, "true")
            box.resume(deadline="5m")
            # The list need not be empty, because PID 1 may not have reaped a child of its own yet.
            self.assertEqual([p for p in box.processes() if "sleep" in " ".join(p.command)], [])
            self.assertEqual(box.read_file("/large"), b"changed")
        self.assertEqual(box.task.wait(60).outcome, "cancelled")
        self.assertRaises(ecs.NotRunning, box.resume)

    def test_a_block_keeps_a_paused_sandbox(self) -> None:
        with self.client.sandbox(IMAGE) as box:
            self.addCleanup(box.close)
            box.write_file("/note", "kept")
            box.pause()
        with self.assertRaises(ZeroDivisionError), self.client.find_sandbox(box.id) as found:
            found.resume()
            found.write_file("/more", "too")
            raise ZeroDivisionError
        give_up = time.monotonic() + 60
        while not box.task.status().get("paused") and time.monotonic() < give_up:
            time.sleep(0.1)
        self.assertRaises(ecs.Paused, box.run, "true")
        box.resume()
        self.assertEqual(box.run("cat /note /more").text, "kepttoo")

    def test_a_block_keeps_a_sandbox_that_another_client_has_paused(self) -> None:
        async def main() -> str:
            async with ecs.AsyncClient() as client, await client.sandbox(IMAGE) as box:
                await client.find_sandbox(box.id).pause()
            return box.id

        with self.assertLogs("ecs"):
            box = self.client.find_sandbox(asyncio.run(main()))
        self.assertTrue(box.task.status().get("paused"))
        box.close()
        self.assertEqual(box.task.wait(60).outcome, "cancelled")

    def test_a_block_keeps_a_sandbox_from_the_beginning_of_another_clients_pause(self) -> None:
        with self.assertLogs("ecs"), self.client.sandbox(IMAGE) as box:
            self.addCleanup(box.close)
            box.run("touch /.wh.x")  # no image can have this file, so the pause never ends the container
            self.assertRaises(ecs.Error, self.client.find_sandbox(box.id).pause)
        self.assertTrue(box.run("rm /.wh.x").ok)

    def test_an_automatic_pause_reports_a_background_job_once(self) -> None:
        with self.client.sandbox(IMAGE, on_deadline="pause", auto_resume=True) as box:
            box.run("sleep 300 >/dev/null 2>&1 &")
            box.set_deadline(1)
            give_up = time.monotonic() + 60
            while not box.task.status().get("paused") and time.monotonic() < give_up:
                time.sleep(0.1)
            self.assertRaisesRegex(ecs.RolledBack, "their work may be incomplete", box.run, "true")
            self.assertTrue(box.run("true").ok)

    def test_failing_saves_are_logged_once(self) -> None:
        with self.client.sandbox(IMAGE, save_every=1) as box, self.assertLogs("ecs") as logs:
            box.run("touch /.wh.x")
            give_up = time.monotonic() + 60
            while not box.task.status().get("save_error") and time.monotonic() < give_up:
                time.sleep(0.1)
            self.assertEqual([box.run("echo -n a").text for _ in range(2)], ["a", "a"])
        self.assertEqual(len([line for line in logs.output if ".wh.x" in line]), 1)

    def test_a_failed_start_command_fails_a_resume_and_a_fork(self) -> None:
        with self.client.sandbox(IMAGE, env={"ECS_ON_START": "test ! -e /broken || { . /broken; exit 7; }"}) as origin:
            image = origin.commit(uuid.uuid4().hex).name
        self.addCleanup(self.client.remove_image, image)
        for script in ("true", "sleep 3"):  # the second one outlasts the wait of the request
            with self.client.sandbox(image) as box:
                box.write_file("/broken", script)
                if script == "true":
                    self.assertRaisesRegex(ecs.Conflict, "exit code 7", box.fork)
                box.pause()
                self.assertRaisesRegex(ecs.Conflict, "paused again(.|\n)*exit code 7", box.resume)
                self.assertTrue(box.task.status().get("paused"))
                box.resume(ignore_start=True)  # this is also the request of release 1.4.0
                box.command("ecs-on-start").wait(60)
                box.resume(deadline=7200)
                self.assertTrue(box.run("rm /broken").ok)

    def test_a_large_input_does_not_stall_on_output(self) -> None:
        data = os.urandom(4 << 20)

        async def with_asyncio(id: str, on_output: Callable[[ecs.Chunk], object]) -> None:
            async with ecs.AsyncClient(patience=5) as client:
                await client.find_sandbox(id).run("cat", stdin=data, on_output=on_output)

        with self.client.sandbox(IMAGE) as box:
            chunks: list[ecs.Chunk] = []
            asyncio.run(with_asyncio(box.id, chunks.append))
            box.run("cat", stdin=data, on_output=chunks.append)
            box.run("head -c 3", stdin=data, on_output=chunks.append)
            self.assertTrue(b"".join(chunk.data for chunk in chunks) == data + data + data[:3])
            self.assertRaises(ZeroDivisionError, box.run, "cat", stdin=data, on_output=lambda _: 1 / 0)

    def test_asyncio(self) -> None:
        async def main() -> None:
            async with ecs.AsyncClient(patience=120) as client:
                async with await client.sandbox(IMAGE, on_deadline="pause", auto_resume=True, idle_timeout=600) as box:
                    await box.write_file("/f", "a")
                    await box.pause()
                    for copy in await box.fork(2, deadline=300):
                        async with copy:
                            self.assertEqual((await copy.run("printf b >>/f; cat /f")).text, "ab")
                            self.assertEqual((await copy.run("printf $ECS_TASK_ID")).text, copy.id)
                    self.assertEqual(await box.read_file("/f"), b"a")
                    await box.resume()

        asyncio.run(main())
