"""Tests on a real cluster, which TestPythonClient in test/system starts and names in the environment."""

import asyncio
import base64
import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import uuid
from datetime import timedelta
from pathlib import Path
from unittest import mock

import ecs

IMAGE = os.environ["ECS_TEST_IMAGE"]


def sh(script):
    return ["sh", "-c", script, "sh"]


class Case(unittest.TestCase):
    def setUp(self):
        self.client = ecs.Client(patience=120)
        self.addCleanup(self.client.close)
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.dir = Path(directory.name)

    def interrupt(self, program):
        """Run a Python program, press Ctrl-C once it has printed a line, and return that line."""
        prelude = "import ecs, signal; signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        command = [sys.executable, "-uc", prelude + program]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
            line = process.stdout.readline()
            process.send_signal(signal.SIGINT)
            self.assertIn("KeyboardInterrupt", process.stderr.read())
        return line.strip()


class Tasks(Case):
    def test_a_result(self):
        result = self.client.run(
            IMAGE, sh('cat; echo "$A$B" >&2; exit 3'), stdin=b"\xff\0", env={"A": "ä"}, secret_env={"B": "b"}
        )
        self.assertEqual((result.exit_code, result.stdout, result.stderr), (3, b"\xff\0", "äb\n".encode()))
        with self.assertRaisesRegex(ecs.TaskFailed, "exited with 3\näb"):
            result.check()

    def test_a_command_is_optional(self):
        self.assertEqual(self.client.run(IMAGE, entrypoint=["echo", "hi"]).text, "hi\n")

    def test_a_kill_for_memory_fails_a_task(self):
        pipeline = sh("tail /dev/zero | wc -l")
        result = self.client.run(IMAGE, pipeline, memory="32MiB")
        self.assertRaisesRegex(ecs.TaskFailed, "oom_killed: .*limit of 32MiB", result.check)
        self.client.run(IMAGE, pipeline, memory="32MiB", allow_oom_kills=True).check()

    def test_the_cluster_knows_the_options(self):
        spec = self.client.run(
            IMAGE, ["true"], entrypoint=[], workdir="/", user="0", pull="never", cpu=0.1, cpu_limit=1,
            memory=64 << 20, shm="1MiB", disk="1GiB", pids=50, ulimits=["nofile=100:100"], network="none",
            isolation="default", capabilities="none", cap_add=[], allow_setuid=False, timeout=100, queue_timeout="10m",
            pull_timeout=timedelta(minutes=2), total_timeout=900, grace=0, stop_signal="SIGINT", lease=30,
            retry={"infrastructure": 1, "program": 1, "on_exit_codes": [7], "backoff": 0.5}, delivery="at_least_once",
            zones=["a"], constraints=["!spot"], spread="pack", priority=1, max_output="2MiB", retention="1h",
            labels={"job": "test"}, outputs=["/out"], registry_auth={"username": "user", "password": "password"},
        ).check().record["spec"]
        self.assertEqual((spec["resources"]["memory"], spec["retry"]["backoff"]), ("64MiB", "500ms"))
        self.assertEqual([spec["timeouts"][name] for name in ("run", "grace")], ["1m40s", "0s"])

    def test_long_output_is_complete_or_an_error(self):
        want = "".join(f"{n}\n" for n in range(1, 400_001)).encode()
        self.assertTrue(self.client.run(IMAGE, ["seq", "400000"]).stdout == want)
        chunks = []
        result = self.client.run(IMAGE, ["seq", "400000"], max_output="1MiB", on_output=chunks.append)
        self.assertTrue(b"".join(chunk.data for chunk in chunks) == want)
        with self.assertRaises(ecs.OutputTruncated) as raised:
            result.stdout
        self.assertTrue(raised.exception.data == want[:1 << 20] and raised.exception.tail.endswith(b"\n400000\n"))
        self.assertRaises(ecs.OutputTruncated, list, self.client.task(result.task).follow())

    def test_an_idempotency_key(self):
        key = uuid.uuid4().hex
        first, second = (self.client.submit(IMAGE, ["true"], files={"/a": b"a"}, idempotency_key=key) for _ in "12")
        self.assertEqual(first.id, second.id)
        with self.assertRaises(ecs.Conflict) as raised:
            self.client.submit(IMAGE, ["true"], files={"/a": b"b"}, idempotency_key=key)
        self.assertEqual((raised.exception.code, raised.exception.task), ("key_conflict", first.id))

    def test_the_cluster_reads_a_webhook(self):
        """Its address is checked only if all fields are right."""
        with socket.create_server(("127.0.0.1", 0)) as receiver:
            url = f"http://127.0.0.1:{receiver.getsockname()[1]}/"
            webhook = {"url": url, "secret": "whsec_" + base64.b64encode(os.urandom(32)).decode()}
            for submit in self.client.submit, lambda *args, **more: self.client.submit_batch(*args, ["a"], **more):
                with self.assertRaisesRegex(ecs.InvalidRequest, "not public") as raised:
                    submit(IMAGE, ["true"], webhook=webhook)
                self.assertEqual([fault["pointer"] for fault in raised.exception.errors], ["/webhook/url"])

    def test_a_repeated_call_sends_the_files_that_are_owed(self):
        files = {"/f": os.urandom(400_000)}
        with mock.patch("ecs.Task._supply", side_effect=ecs.Unreachable()), self.assertRaises(ecs.Error) as raised:
            self.client.submit(IMAGE, ["wc", "-c", "/f"], files=files)
        error = raised.exception
        result = self.client.run(IMAGE, ["wc", "-c", "/f"], files=files, idempotency_key=error.idempotency_key)
        self.assertEqual((result.task, result.text), (error.task, "400000 /f\n"))

    def test_errors(self):
        with self.assertRaisesRegex(ecs.InvalidRequest, '/timeouts/run "soon" is not a duration'):
            self.client.run(IMAGE, timeout="soon")
        self.assertRaises(ecs.Unauthorized, ecs.Client(secret="wrong").run, IMAGE)
        self.assertRaises(ecs.NotFound, self.client.task("0" * 26).wait)
        result = self.client.run(IMAGE, ["no-such-program"])
        self.assertEqual((result.outcome, result.exit_code, result.stdout), ("start_failed", None, b""))

    def test_waiting_and_cancelling(self):
        task = self.client.submit(IMAGE, ["sleep", "300"])
        self.assertRaises(ecs.WaitTimeout, task.wait, timeout=0.1)
        self.client.task(task.id).cancel(grace=0)
        self.assertEqual(task.wait().outcome, "cancelled")

    def test_ctrl_c_cancels_run(self):
        command, label = sh("echo; exec sleep 300"), uuid.uuid4().hex
        self.interrupt(f"ecs.Client().run({IMAGE!r}, {command}, labels={{'run': {label!r}}}, on_output=print)")
        id = subprocess.check_output(["ecsctl", "tasks", "ls", "-q", "--label", f"run={label}"], text=True).strip()
        self.assertEqual(self.client.task(id).wait(timeout=60).outcome, "cancelled")

    def test_the_context_that_ecsctl_has_saved(self):
        variables = {"PATH": os.environ["PATH"], "XDG_CONFIG_HOME": str(self.dir)}
        key = self.dir / "my: key #1"
        key.write_text(f"{os.environ['ECS_KEY']}:{os.environ['ECS_SECRET']}\n")
        for command in (
            ["ecsctl", "context", "add", "123", "--endpoint", os.environ["ECS_ENDPOINT"], "--credentials", key]
            + ["--ca-cert", os.environ["ECS_CA_CERT"]],
            [sys.executable, "-c", f"import ecs; ecs.Client().run({IMAGE!r}, ['true']).check()"],
        ):
            subprocess.run(command, env=variables, check=True, stdout=subprocess.DEVNULL)

    def test_small_files(self):
        (self.dir / "job").write_text("#!/bin/sh\ncat /in/a >/result")
        (self.dir / "job").chmod(0o755)
        files = {"/bin": self.dir / "job", "/in/a": b"a"}
        result = self.client.run(IMAGE, ["/bin/job"], files=files, outputs=["/result"])
        self.assertNotIn("await_files", result.check().record["spec"])
        self.assertEqual(result.read_file("/result"), b"a")

    def test_large_files_go_to_every_attempt_and_come_back(self):
        content = os.urandom(3 << 20)
        (self.dir / "in/empty").mkdir(parents=True)
        (self.dir / "in/big").write_bytes(content)
        (self.dir / "in/link").symlink_to("big")
        result = self.client.run(
            IMAGE, sh("ln -s /etc /data/out; exit 7"), files={"/data": self.dir / "in"},
            outputs=["/data"], retry={"program": 1, "backoff": 0.1},
        )
        self.assertEqual([attempt["exit_code"] for attempt in result.record["attempts"]][-2:], [7, 7])
        with self.assertRaisesRegex(ecs.FilesIncomplete, "/data/out.*leads out"):
            result.download("/data", self.dir / "back")
        self.assertEqual(sorted(os.listdir(self.dir / "back")), ["big", "empty", "link"])
        self.assertTrue((self.dir / "back/link").read_bytes() == content)

    def test_the_output_of_an_earlier_attempt(self):
        program = sh("echo try $ECS_ATTEMPT >&2; [ $ECS_ATTEMPT = 2 ]")
        task = self.client.submit(IMAGE, program, retry={"program": 1, "backoff": 0.1})
        task.wait().check()
        attempts = [task.attempt(1), task.attempt(2)]
        self.assertEqual([(each.exit_code, each.stderr) for each in attempts], [(1, b"try 1\n"), (0, b"try 2\n")])
        self.assertRaisesRegex(ValueError, "no attempt 3", task.attempt, 3)

    def test_the_stdout_of_a_retried_task_is_that_of_its_last_attempt(self):
        chunks = []
        program = sh("echo try $ECS_ATTEMPT; [ $ECS_ATTEMPT = 2 ]")
        result = self.client.run(IMAGE, program, retry={"program": 1, "backoff": 0.1}, on_output=chunks.append)
        self.assertEqual(result.check().stdout, b"try 2\n")
        self.assertEqual(b"".join(chunk.data for chunk in chunks if chunk.attempt == 2), result.stdout)


class Batches(Case):
    def test_inputs_reach_the_program_unchanged(self):
        inputs = ["a  b; $(c)", ["ä", ""], ecs.Item(["x"], env={"V": "own"}, stdin=b"input")]
        results = self.client.map(IMAGE, sh('printf "<%s>" "$@" $V; cat') + ["{}", "end"], inputs, env={"V": "all"})
        self.assertEqual([r.text for r in results], ["<a  b; $(c)><end><all>", "<ä><><end><all>", "<x><end><own>input"])

    def test_each_item_has_its_own_secret(self) -> None:
        rows = [{"user": "ann", "password": "x"}, {"user": "bob", "password": "x{user}"}]
        results = self.client.map(IMAGE, [*sh("echo ${#P}"), "{user}"], rows, secret_env={"P": "{password}"})
        self.assertEqual([(r.name, r.text) for r in results], [("ann", "1\n"), ("bob", "7\n")])

    def test_an_empty_input_keeps_its_name(self):
        results = self.client.map(IMAGE, ["echo", "{}", "x"], ["", "a"])
        self.assertEqual([(result.name, result.cells) for result in results], [("", {}), ("a", {})])

    def test_an_input_can_be_the_whole_command(self):
        for command in [], ["{}"]:
            self.assertEqual([r.text for r in self.client.map(IMAGE, command, [["echo", "hi"]])], ["hi\n"])

    def test_files_and_long_output(self):
        content = os.urandom(1500_000)
        (self.dir / "big").write_bytes(content)
        (self.dir / "link").symlink_to("big")
        results = self.client.map(
            IMAGE, sh('cat "/in/$1"; echo "$1" >/name'), ["big", "link"], files={"/in": self.dir}, max_output="2MiB",
            outputs=["/name"],
        )
        got = [(result.stdout == content, result.read_file("/name")) for result in results]
        self.assertEqual(got, [(True, b"big\n"), (True, b"link\n")])

    def test_finding_a_batch_again_and_retrying_it(self):
        key, file = uuid.uuid4().hex, self.dir / "job"

        def submit(mtime):
            file.write_text('exit "$1"')
            os.utime(file, (mtime, mtime))
            return self.client.submit_batch(IMAGE, ["sh", "/j"], list("0304"), files={"/j": file}, idempotency_key=key)

        batch = self.client.batch(submit(1).id)
        self.assertEqual(submit(2).id, batch.id)
        with self.assertRaises(ecs.Conflict) as raised:
            self.client.submit_batch(IMAGE, ["true"], ["other"], idempotency_key=key)
        self.assertEqual((raised.exception.code, raised.exception.batch), ("key_conflict", batch.id))
        status = batch.wait()
        self.assertEqual((status.items, status.succeeded, status.failed), (4, 2, 2))
        self.assertEqual([result.position for result in batch.results(ordered=False, after=2)], [3, 4])
        for results in batch.results(unsuccessful=True), batch.retry().results():
            self.assertEqual([(r.index, r.args, r.exit_code) for r in results], [(1, ["3"], 3), (3, ["4"], 4)])

    def test_ctrl_c_cancels_map(self):
        id = self.interrupt(
            f"for r in ecs.Client().map({IMAGE!r}, ['sleep'], ['0'] + ['300'] * 5, parallel=2): print(r.batch)"
        )
        batch = self.client.batch(id)
        self.assertEqual(batch.wait(timeout=60).cancelled, 5)
        self.assertEqual([result.outcome for result in batch.results()], ["exited"] + ["cancelled"] * 5)

    def test_ctrl_c_in_the_loop_cancels_an_iterator_in_a_variable(self):
        id = self.interrupt(
            f"import time; results = ecs.Client().map({IMAGE!r}, ['sleep'], ['0', '300'])\n"
            # Python handles a signal that comes just before a sleep only after that sleep.
            "for r in results: print(r.batch); [time.sleep(0.1) for _ in range(3000)]"
        )
        self.assertEqual(self.client.batch(id).wait(timeout=60).cancelled, 1)


class WholeBatches(Case):
    """These need an object store."""

    def test_results_outlive_the_records_of_their_items(self):
        subprocess.run(["ecsctl", "cluster", "set", "max_finished=100"], check=True, capture_output=True)
        self.addCleanup(subprocess.run, ["ecsctl", "cluster", "unset", "max_finished"], capture_output=True)
        key, command = uuid.uuid4().hex, sh('echo "$1" | tee /n')
        results = self.client.map(IMAGE, command, range(130), outputs=["/n"], idempotency_key=key)
        self.client.submit_batch(IMAGE, command, range(130), outputs=["/n"], idempotency_key=key).wait()
        self.await_the_reaper()
        for number in range(130):
            result = next(results)
            result.download("/n", self.dir / "n")
            self.assertEqual((result.text, (self.dir / "n").read_text()), (f"{number}\n",) * 2)

    def test_an_early_result_does_not_expire_before_its_batch(self):
        results = self.client.map(IMAGE, sh('echo "$1" >/n; exec sleep "$1"'), [0, 600], outputs=["/n"], retention=1)
        self.addCleanup(results.close)
        early = next(results)
        self.await_the_reaper()
        self.assertEqual(early.read_file("/n"), b"0\n")

    def await_the_reaper(self):
        """Return when the cluster has deleted a task that has ended after all earlier ones."""
        task = self.client.submit(IMAGE, ["true"], retention=1)
        with self.assertRaises(ecs.NotFound):
            while task.status():
                time.sleep(0.2)

    def test_each_item_gets_its_own_files_and_folder(self):
        for name in "a b", "c":
            (self.dir / name).write_text(name)
        with mock.patch("ecs._item_files._UPLOAD_BYTES", 1):
            results = list(self.client.map(
                IMAGE, sh("ls /in; cat /in/* >/out/all"), [{"id": 7, "file": "a b"}, {"id": 8, "file": "c"}],
                files={"/in/": self.dir / "{file}", "/in/shared": b"!"}, download={"/out": self.dir / "r/{id}"},
                user="1000", create_outputs=True,
            ))
        self.assertEqual([result.check().text for result in results], ["a b\nshared\n", "c\nshared\n"])
        self.assertEqual([(self.dir / f"r/{r.cells['id']}/all").read_text() for r in results], ["a b!", "c!"])

    def test_a_file_in_the_way_is_kept_and_does_not_end_the_batch(self):
        command = sh("echo b >/b; if [ $1 = file ]; then echo a >/a; else mkdir /a; fi")
        for folder, second in (self.dir / "same", "{}"), (self.dir / "below", "{}/b"):
            download = {"/a": folder / "{}", "/b": folder / second}
            with self.assertWarns(UserWarning), self.assertRaises(ecs.FilesIncomplete):
                list(self.client.map(IMAGE, command, ["file", "directory"], download=download, parallel=1))
            self.assertEqual([(folder / name).read_text() for name in ("file", "directory/b")], ["a\n", "b\n"])

    def test_the_files_of_items_count_for_an_idempotency_key(self):
        key = uuid.uuid4().hex

        def submit(data):
            items = [ecs.Item(files={"/in": data}, name="with"), ecs.Item(name="without")]
            return self.client.submit_batch(IMAGE, sh("wc -c </in"), items, idempotency_key=key)

        batch = submit(bytes(300_000))
        self.assertEqual(submit(bytes(300_000)).id, batch.id)
        self.assertRaises(ecs.Conflict, submit, b"other")
        got = [(result.name, result.exit_code, result.text) for result in batch.results()]
        self.assertEqual(got, [("with", 0, "300000\n"), ("without", 1, "")])

    def test_halting_mending_and_deleting(self):
        script = b'[ $1 = 0 ] && echo old || cat "/no-$1"'
        batch = self.client.submit_batch(
            IMAGE, ["sh", "/j"], range(4), files={"/j": script}, parallel=1, halt=2, rate="600/m"
        )
        with self.assertWarnsRegex(UserWarning, "halted after 2 of 4"):
            self.assertEqual([group.indexes for group in batch.failures()], [[1, 2], [3]])
        self.assertEqual((batch.wait().halted, batch.status().record["rate"]), (True, 10))
        again = batch.retry(image=IMAGE, files={"/j": b"echo new"}, memory="32MiB", timeout=50, failed_only=True)
        self.assertEqual([result.text for result in batch.results(retries=True)], ["old\n"] + ["new\n"] * 3)
        spec = again.wait().record["spec"]
        self.assertEqual((spec["resources"]["memory"], spec["timeouts"]["run"]), ("32MiB", "50s"))
        again.delete()
        self.assertRaises(ecs.NotFound, again.status)


class Asyncio(Case):
    def test_ctrl_c_cancels_run(self):
        command, label = sh("echo; exec sleep 300"), uuid.uuid4().hex
        call = f"ecs.AsyncClient().run({IMAGE!r}, {command}, labels={{'run': {label!r}}}, on_output=print)"
        # asyncio sleeps through a signal that arrives just before it waits, unless its loop handles any signal itself.
        wakeable = "asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, print)"
        self.interrupt(f"import asyncio\nasync def main(): {wakeable}; await {call}\nasyncio.run(main())")
        id = subprocess.check_output(["ecsctl", "tasks", "ls", "-q", "--label", f"run={label}"], text=True).strip()
        self.assertEqual(self.client.task(id).wait(timeout=60).outcome, "cancelled")

    def test_a_sandbox_and_its_files(self):
        async def main():
            async with await ecs.AsyncClient(patience=120).sandbox(IMAGE, outputs=["/f"]) as box:
                await box.write_file("/f", "a")
                self.assertEqual([chunk.data async for chunk in (await box.start("cat /f")).follow()], [b"a"])
                with self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(box.run("sleep 300"), 0.2)
                for command in await box.commands():
                    self.assertEqual((await command.wait(60)).exit_code, 137)
            await (await box.task.wait(60)).download("/f", self.dir)

        asyncio.run(main())
        self.assertEqual((self.dir / "f").read_text(), "a")


class Sandboxes(Case):
    def setUp(self):
        super().setUp()
        self.box = self.client.sandbox(IMAGE, memory="64MiB", env={"A": "a"}, files={"/in/f": b"f"})
        self.addCleanup(self.box.close)

    def test_commands(self):
        result = self.box.run(
            'cat; echo "$A$B" $(id -u) $(cat f) >&2; exit 3', stdin=b"\xff\0", env={"B": "ä"}, user="7", workdir="/in"
        )
        self.assertEqual((result.exit_code, result.stdout, result.stderr), (3, b"\xff\0", "aä 7 f\n".encode()))
        self.assertRaisesRegex(ecs.CommandFailed, "exited with 3\naä", result.check)
        self.assertEqual(self.box.run(["echo", "$A"]).check().text, "$A\n")
        self.assertTrue(self.box.run("sleep 300", timeout=0.1).timed_out)
        self.assertRaisesRegex(ecs.InvalidRequest, "missing", self.box.run, ["missing"])
        for _ in range(2):
            self.box.run("echo x >>/tmp/once", name="once")
        self.assertEqual(self.box.read_file("/tmp/once"), b"x\n")
        self.assertRaises(ecs.Conflict, self.box.run, "true", name="once")

    def test_commit(self) -> None:
        image = self.box.commit("python/saved")
        self.assertEqual((image.name, image.task), ("ecs.internal/python/saved:latest", self.box.id))
        self.box.write_file("/in/f", "later")
        self.assertEqual(self.client.run(image.name, ["sh", "-c", "echo $A $(cat /in/f)"]).check().text, "a f\n")
        self.assertIn(image, self.client.stored_images(owner=image.owner))
        self.client.remove_image("python/saved")
        self.assertNotIn(image, self.client.stored_images())
        self.assertRaises(ecs.NotFound, self.client.remove_image, image.name)
        self.assertRaises(ecs.InvalidRequest, self.box.commit, "Not a name")

    def test_long_output(self):
        chunks = []
        result = self.box.run("seq 500000", on_output=chunks.append)
        self.assertEqual(b"".join(chunk.data for chunk in chunks).split(), [b"%d" % n for n in range(1, 500001)])
        with self.assertRaises(ecs.OutputTruncated) as caught:
            result.stdout
        self.assertTrue(caught.exception.tail.endswith(b"\n500000\n"))

    def test_whole_characters(self):
        chunks = []
        result = self.box.run("yes 語 | head -n 400000 | tr -d '\\n' >&2; exit 1", on_output=chunks.append)
        self.assertEqual(sum(len(chunk.data.decode()) for chunk in chunks), 400000)
        self.assertNotIn("\ufffd", result.failure)
        with self.assertRaises(ecs.OutputTruncated) as caught:
            result.stderr
        self.assertEqual(set(caught.exception.tail.decode()), {"語"})

    def test_processes_and_shortage(self):
        first, second = self.box.start(["sleep", "300"], user="7"), self.box.start(["sleep", "301"])
        process, _ = self.box.processes()
        self.assertEqual((process.uid, process.command), (7, ["sleep", "300"]))
        self.box.signal_process(process.pid)
        self.assertEqual(first.wait().exit_code, 143)
        self.assertRaises(ecs.NotFound, self.box.signal_process, process.pid)
        self.box.signal_process("all", "KILL")
        self.assertEqual(second.wait().exit_code, 137)
        greedy = self.box.run("dd if=/dev/zero of=/dev/null bs=200M count=1")
        self.assertRaisesRegex(ecs.CommandFailed, "exited with 137: .*memory", greedy.check)

    def test_background_commands(self):
        server = self.box.start("trap 'exit 5' TERM; echo ready; sleep 300 & wait")
        self.assertEqual(next(server.follow()).data, b"ready\n")
        self.assertRaises(ecs.WaitTimeout, server.wait, timeout=0.1)
        [found] = self.client.find_sandbox(self.box.id).commands()
        found.signal()
        self.assertEqual(server.wait().exit_code, 5)
        server.signal("KILL")
        self.assertRaises(ecs.NotFound, self.box.command("unknown").signal)

        counter = self.box.start(["wc", "-c"], open_stdin=True)
        counter.write(bytes(300_000))
        self.box.command(counter.name).write("ab", close=True)
        self.assertEqual(counter.wait().text, "300002\n")

        terminal = self.box.start("read line; stty size", tty=True)
        terminal.resize(30, 100)
        terminal.write("\n")
        self.assertIn("30 100", terminal.wait().text)

    def test_files(self):
        large = os.urandom(3 << 20)
        self.box.write_file("/tmp/d/large", large)
        self.box.write_file("/tmp/d/a b&ä", "#!/bin/sh\necho hi", mode=0o755)
        self.box.write_file("/tmp/d/empty", b"")
        self.assertEqual((self.box.read_file("/tmp/d/large"), self.box.read_file("/tmp/d/empty")), (large, b""))
        self.assertEqual(self.box.run(["/tmp/d/a b&ä"]).text, "hi\n")
        self.assertEqual(
            [(entry.name, entry.type, entry.size, entry.mode) for entry in self.box.list_files("/tmp/d")],
            [("a b&ä", "file", 17, 0o755), ("empty", "file", 0, 0o644), ("large", "file", 3 << 20, 0o644)],
        )
        self.assertRaisesRegex(ecs.FilesIncomplete, "max_bytes", self.box.read_file, "/tmp/d/large", max_bytes=9)
        with self.assertRaises(ecs.APIError) as caught:
            self.box.write_file("/tmp/d/large", large, user="7")
        self.assertEqual(caught.exception.code, "permission_denied")
        self.box.remove("/tmp/d")
        self.assertRaises(ecs.NotFound, self.box.stat, "/tmp/d")

    def test_directories(self):
        (self.dir / "src/sub").mkdir(parents=True)
        (self.dir / "src/sub/a").write_text("a")
        (self.dir / "src/link").symlink_to("sub/a")
        mode = self.box.stat("/tmp").mode
        self.box.upload(self.dir / "src", "/tmp")
        self.assertEqual(self.box.stat("/tmp").mode, mode)
        self.box.upload(self.dir / "src", "/tmp/src")
        self.box.upload(self.dir / "src/link", "/tmp/src/sub/")
        self.box.run("ln -s /tmp/src/sub/a absolute; ln -s /in/f outside", workdir="/tmp/src").check()
        self.assertRaisesRegex(ecs.FilesIncomplete, "outside", self.box.download, "/tmp/src", self.dir / "back")
        self.box.download("/tmp/link", self.dir / "back/single")
        for name in ("sub/a", "sub/link", "link", "absolute", "single"):
            self.assertEqual((self.dir / "back" / name).read_text(), "a")
        self.assertFalse((self.dir / "back/outside").is_symlink())

    def test_the_deadline_moves(self):
        before = self.box.task.status()["deadline"]
        self.box.set_deadline(timedelta(hours=2))
        self.assertGreater(self.box.task.status()["deadline"], before)
        self.box.set_deadline(1)
        self.assertRaisesRegex(ecs.Paused, "at its deadline; its files are kept", self.box.task.wait, timeout=60)
        self.assertRaises(ecs.Paused, list, self.box.task.follow())
        self.assertRaises(ecs.Paused, self.box.run, "true")
        self.box.task.cancel()

    def test_a_sandbox_that_its_deadline_would_delete_warns_at_its_start(self):
        with self.assertLogs("ecs") as logs, self.client.sandbox(IMAGE, outputs=["/tmp"]):
            self.assertRegex(logs.output[0], "will be deleted at its deadline")

    def test_the_end_of_the_block_closes_it(self):
        with self.assertRaises(KeyError), self.client.find_sandbox(self.box.id):
            raise KeyError
        self.assertEqual(self.box.task.wait(timeout=60).outcome, "cancelled")

    def test_other_tasks(self):
        with self.client.find_sandbox(self.client.submit(IMAGE, ["sleep", "300"], exec=True).id) as box:
            self.assertEqual(box.run("echo hi").text, "hi\n")
        with self.client.find_sandbox(self.client.submit(IMAGE, ["sleep", "300"]).id) as box:
            self.assertRaisesRegex(ecs.Conflict, "exec", box.run, "true")
        self.assertRaises(ecs.TaskFailed, self.client.sandbox, IMAGE, user="unknown", deadline=60)


class LostLeader(Case):
    def test_everything_goes_on(self):
        """The first endpoint is the leader, so all connections break when it is killed."""
        # The lease is long, so that a slow election on a busy machine does not start the program again.
        task = self.client.submit(IMAGE, sh("trap 'echo after; exit' TERM; echo before; sleep 300 & wait"), lease=120)
        chunks = task.follow()
        self.assertEqual(next(chunks).data, b"before\n")
        inputs = [str(n) for n in range(20)]
        results = self.client.map(IMAGE, ["echo"], inputs, parallel=2, lease=120)
        texts = [next(results).text]
        box = self.client.sandbox(IMAGE, lease=120, memory="64MiB")
        self.addCleanup(box.close)
        cat = box.start(["cat"], open_stdin=True, stdin="before")
        echoed = cat.follow()
        self.assertEqual(next(echoed).data, b"before")

        os.kill(int(os.environ["ECS_TEST_LEADER_PID"]), signal.SIGKILL)

        result = self.client.run(IMAGE, ["wc", "-c", "/f"], files={"/f": os.urandom(400_000)}, lease=120)
        self.assertEqual(result.text, "400000 /f\n")
        self.assertEqual(texts + [result.text for result in results], [f"{n}\n" for n in inputs])
        task.cancel()
        self.assertEqual(b"".join(chunk.data for chunk in chunks), b"after\n")
        self.assertEqual(task.wait().stdout, b"before\nafter\n")
        cat.write("after", close=True)
        self.assertEqual(b"".join(chunk.data for chunk in echoed), b"after")
