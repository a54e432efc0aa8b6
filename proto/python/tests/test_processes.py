"""Objects of the client in other processes."""

import base64
import pickle

import ecs
from fake import ACCEPTED, STORED, Case, answer, finished, page, problem, stream


class Pickles(Case):
    def test_results_and_errors_come_back_from_a_pool(self):
        node = self.node(*[ACCEPTED, finished(exit_code=3, stdout=stream(b"out"))] * 2, ACCEPTED, finished())
        ended = self.python(node, """
            import ecs, multiprocessing
            def run(): return ecs.Client().run("image")
            def check(): run().check()
            def submit(): return ecs.Client().submit("image")
            with multiprocessing.get_context("fork").Pool(1) as pool:
                print(pool.apply(run).text)
                try:
                    pool.apply(check)
                except ecs.TaskFailed as error:
                    print(error.task, error.result.exit_code)
                print(pool.apply(submit).wait().ok)
        """)
        self.assertEqual(ended.stdout, "out\nt1 3\nTrue\n", ended.stderr)

    def test_every_handle_arrives_without_the_secret(self):
        node = self.node(STORED, page(4, 0, 1, 2, 3), ACCEPTED, answer({}), problem(404, "not_found"), finished())
        client = ecs.Client(node.url, key="key", secret="hunter2")
        results = list(client.map("image", [], list("abcd"), secret_env={"A": "hunter2"}))
        task = client.submit("image", files={"/empty": self.dir})
        with self.assertRaises(ecs.NotFound) as raised:
            task.status()
        box = client.find_sandbox("t1")
        handles = [task, raised.exception, client, client.batch("0b1"), box, box.command("c"), *results]
        data = pickle.dumps(handles)
        for secret in b"hunter2", base64.b64encode(b"key:hunter2"):
            self.assertNotIn(secret, data)
        copies = pickle.loads(data)
        self.assertEqual((repr(copies), copies[1].code), (repr(handles), "not_found"))
        self.assertTrue(copies[0].wait().ok)
        self.assertEqual(node.seen[-1].headers["Authorization"], node.seen[0].headers["Authorization"])

    def test_no_secret_goes_to_the_cluster_of_a_foreign_pickle(self):
        own, foreign = self.node(), self.node()
        data = pickle.dumps(self.client(foreign).task("t1"))
        ended = self.python(own, f"import ecs, pickle; client = ecs.Client(); pickle.loads({data!r}).status()")
        self.assertIn("ecs.ConfigError: this object comes from a pickle", ended.stderr)
        self.assertEqual(own.seen + foreign.seen, [])


class Forks(Case):
    def forking(self, program, *answers):
        node = self.node(*answers)
        ended = self.python(node, f"""
            import ecs, os, sys
            def fork(*_): os.wait() if os.fork() else sys.exit(0)
            ecs._batch.IN_MEMORY = 1
            client = ecs.Client()
            {program}
        """)
        self.assertEqual((ended.returncode, ended.stderr), (0, ""))
        return ended.stdout, [seen.path for seen in node.seen if seen.path.endswith("/cancel")]

    def test_a_child_leaves_the_batch_and_its_waiting_results_alone(self):
        program = 'for result in client.map("image", [], list("abcd")): fork(); print(result.text, flush=True)'
        self.assertEqual(self.forking(program, STORED, page(2, 3, 0), page(4, 2, 1)), ("0\n1\n2\n3\n", []))

    def test_only_the_parent_closes_a_sandbox(self):
        program = 'with client.find_sandbox("t1"): fork()'
        self.assertEqual(self.forking(program, *[answer({"state": "finished"})] * 2), ("", ["/v2/tasks/t1/cancel"]))
