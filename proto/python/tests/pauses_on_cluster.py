"""Pauses and forks on the real cluster of on_cluster.py."""

import asyncio
import os
import uuid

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
            self.assertEqual((box.processes(), box.read_file("/large")), ([], b"changed"))
            box.pause()
        self.assertEqual(box.task.wait(60).outcome, "cancelled")
        self.assertRaises(ecs.NotRunning, box.resume)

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
