"""The client for asyncio, and what cancelling its calls does."""

import asyncio
import inspect
import itertools
import json
import tempfile
import threading
from unittest import mock

import ecs
from fake import ACCEPTED, CUT, STORED, Case, answer, finished, page, problem, stream


class Held:
    """A response that the node gives only when the test says so."""

    def __init__(self, case, prepared=CUT):
        self.asked, self.released, self.prepared = threading.Event(), threading.Event(), prepared
        case.addCleanup(self.released.set)

    def __call__(self):
        self.asked.set()
        self.released.wait()
        return self.prepared


class AsyncCase(Case):
    def run_with(self, node, main):
        async def checked():
            async with ecs.AsyncClient(node.url, key="key", secret="secret", patience=3600) as client:
                value = await main(client)
                self.assertEqual([thread for thread in threading.enumerate() if thread.name == "ecs"], [])
                return value

        return asyncio.run(checked())


class Calls(AsyncCase):
    def test_every_method_has_a_counterpart_with_the_same_parameters(self):
        for kind in "Client", "Task", "Batch", "Result", "Sandbox", "Command", "Schedule":
            for name, method in inspect.getmembers(getattr(ecs, kind), inspect.isfunction):
                if not name.startswith("_") or (kind, name) == ("Client", "__init__"):
                    other = getattr(getattr(ecs, "Async" + kind), name)
                    self.assertEqual(inspect.signature(other).parameters, inspect.signature(method).parameters)

    def test_hundreds_wait_at_once(self):
        everyone = threading.Barrier(300, timeout=120)
        node = self.node(*[lambda: (everyone.wait(), finished())[1]] * 300)
        results = self.run_with(node, lambda client: asyncio.gather(*(client.task("t1").wait() for _ in range(300))))
        self.assertEqual([result.ok for result in results], [True] * 300)

    def test_map(self):
        async def main(client):
            return [result.text async for result in client.map("image", [], list("abcd"))]

        node = self.node(STORED, page(2, 1, 0), page(4, 3, 2))
        self.assertEqual((self.run_with(node, main), len(node.seen)), (list("0123"), 3))

    def test_asynchronous_inputs_are_refused_with_the_remedy(self):
        async def inputs():
            yield "a"

        with self.assertRaisesRegex(TypeError, r"\[x async for x in"):
            self.run_with(self.node(), lambda client: client.submit_batch("image", [], inputs()))

    def test_an_attribute_makes_no_request(self):
        async def main(client):
            result = await client.task("t1").wait()
            self.assertRaisesRegex(ecs.Error, "await result.fetch", lambda: result.stdout)
            await result.fetch()
            return result.stdout

        with mock.patch("ecs._result._MOST_ON_AGENT", 2):
            node = self.node(finished(stdout=stream(b"long", inline=1)), answer(b"long"))
            self.assertEqual(self.run_with(node, main), b"long")

    def test_lost_output_says_so(self):
        node = self.node(finished(stdout=stream(b"long", inline=1)), *[problem(410, "output_lost")] * 2)
        result = self.run_with(node, lambda client: client.task("t1").wait())
        self.assertRaises(ecs.OutputLost, lambda: result.stdout)

    def test_output_is_passed_on_the_loop_and_its_error_cancels_the_task(self):
        async def on_output(chunk):
            raise KeyError(chunk.data, threading.current_thread())

        event = json.dumps({"stream": "stdout", "data": "a", "attempt": 1})
        node = self.node(ACCEPTED, answer(f"id: 1\nevent: output\ndata: {event}\n\n".encode()), answer({}))
        with self.assertRaises(KeyError) as raised:
            self.run_with(node, lambda client: client.run("image", on_output=on_output))
        self.assertEqual(raised.exception.args, (b"a", threading.current_thread()))
        self.assertEqual(node.seen[-1].path, "/v2/tasks/t1/cancel")


class Cancelling(AsyncCase):
    def cancel(self, call, *answers, release=False):
        """Cancel a call twice while it waits for the held response, and return the path of its last request."""
        held = next(each for each in answers if isinstance(each, Held))

        async def main(client):
            task = asyncio.ensure_future(call(client))
            await asyncio.to_thread(held.asked.wait)
            for _ in range(2):
                task.cancel()
                await asyncio.sleep(0)  # lets the task take its turn
            if release:
                held.released.set()
            with self.assertRaises(asyncio.CancelledError):
                await task
            return node.seen[-1].path

        node = self.node(*answers, answer({}))
        return self.run_with(node, main)

    @staticmethod
    async def loop(client, inputs=tuple("abcd")):
        async for _ in client.map("image", [], inputs):
            pass

    def test_while_it_waits(self):
        self.assertEqual(self.cancel(lambda c: c.run("image"), ACCEPTED, Held(self)), "/v2/tasks/t1/cancel")
        self.assertEqual(self.cancel(lambda c: c.sandbox("image"), ACCEPTED, Held(self)), "/v2/tasks/t1/cancel")
        self.assertEqual(self.cancel(self.loop, STORED, page(1, 0), Held(self)), "/v2/batches/0b1/cancel")

    def test_while_the_inputs_block(self):
        async def main(client):
            task = asyncio.ensure_future(call(client, itertools.chain("a", iter(held, CUT))))
            await asyncio.to_thread(held.asked.wait)
            [thread] = [thread for thread in threading.enumerate() if thread.name == "ecs"]
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task
            self.assertFalse(held.released.is_set())
            held.released.set()
            thread.join()

        for call in lambda c, inputs: c.submit_batch("i", [], inputs), self.loop:
            node, held = self.node(STORED), Held(self)
            watchdog = threading.Timer(10, held.released.set)  # makes the test fail instead of hanging
            watchdog.start()
            self.addCleanup(watchdog.cancel)
            self.run_with(node, main)
            self.assertEqual(node.seen, [])

    def test_temporary_files_are_closed(self):
        with tempfile.TemporaryFile() as file, mock.patch("tempfile.TemporaryFile", lambda: file):
            self.cancel(lambda c: c.run("image", files={"/empty": self.dir}), ACCEPTED, Held(self))
            self.assertTrue(file.closed)

    def test_work_that_can_be_found_again_goes_on(self):
        for call in lambda c: c.run("image", idempotency_key="key"), lambda c: c.task("t1").wait():
            self.assertEqual(self.cancel(call, ACCEPTED, Held(self)), "/v2/tasks/t1")

    def test_while_it_is_submitted(self):
        for call, accepted, last in [
            (lambda c: c.run("image"), ACCEPTED, "t1/cancel"),
            (lambda c: c.submit("image"), ACCEPTED, "t1/cancel"),
            (lambda c: c.sandbox("image"), ACCEPTED, "t1/cancel"),
            (lambda c: c.submit_batch("image", [], ["a"]), STORED, "0b1/cancel"),
            (self.loop, STORED, "0b1/cancel"),
            (lambda c: c.batch("0b0").retry(), STORED, "0b1/cancel"),
            (lambda c: c.find_sandbox("t1").run("true"), ACCEPTED, "/signal"),
            (lambda c: c.find_sandbox("t1").start("true"), ACCEPTED, "/signal"),
        ]:
            with mock.patch("fake.Handler.handle_expect_100", lambda h: h.wfile.write(b"HTTP/1.1 100 Go\r\n\r\n")):
                self.assertRegex(self.cancel(call, Held(self, accepted), release=True), last + "$")

    def test_a_submission_whose_answer_is_lost_is_repeated_for_its_id(self):
        last = self.cancel(lambda c: c.run("image"), Held(self, CUT), ACCEPTED, release=True)
        self.assertEqual(last, "/v2/tasks/t1/cancel")

    def test_a_refused_submission_is_not_repeated(self):
        refusal = Held(self, problem(429, "rate_limited"))
        self.assertEqual(self.cancel(lambda c: c.run("image"), refusal, ACCEPTED, release=True), "/v2/tasks")

    def test_a_submission_without_an_answer_is_given_up(self):
        with mock.patch("ecs._bridge._ANSWER_WITHIN", 0), self.assertWarnsRegex(UserWarning, "may continue"):
            self.cancel(lambda c: c.run("image"), Held(self))

    def test_python_waits_for_the_cancellation_after_sys_exit(self):
        node = self.node(STORED, page(1, 0), answer({}))
        ended = self.python(node, """
            import asyncio, ecs, sys, threading
            def late(work, abandon=ecs._owning.abandon):
                threading.main_thread().join()
                if not threading.current_thread().daemon:  # such a thread may be stopped at any time from now on
                    abandon(work)
            ecs._owning.abandon = late
            async def main():
                async for _ in ecs.AsyncClient().map("image", [], list("abcd")):
                    sys.exit(3)
            asyncio.run(main())
        """)
        self.assertEqual((ended.returncode, ended.stderr, node.seen[-1].path), (3, "", "/v2/batches/0b1/cancel"))

    def test_the_end_of_the_program_cancels_a_batch_whose_loop_was_left(self):
        ctrl_c = "signal.raise_signal(signal.SIGINT); await asyncio.Event().wait()"
        for body, error in ("break", "^$"), ("raise KeyError", "KeyError\n$"), (ctrl_c, "KeyboardInterrupt\n$"):
            for variable in "", "kept := ":
                node = self.node(STORED, page(1, 0), answer({}))
                ended = self.python(node, f"""
                    import asyncio, ecs, signal
                    signal.signal(signal.SIGINT, signal.default_int_handler)
                    async def main():
                        async for _ in ({variable}ecs.AsyncClient().map("image", [], list("abcd"))):
                            {body}
                    asyncio.run(main())
                """)
                self.assertRegex(ended.stderr, error)
                self.assertNotIn("RuntimeError", ended.stderr)
                self.assertEqual(node.seen[-1].path, "/v2/batches/0b1/cancel")
