"""Whole rows and named runs, where a real cluster would not show what is sent or give the response."""

import json
import pickle

import ecs
from fake import STORED, Case, answer, problem


class Runs(Case):
    def test_unused_columns_leave_only_on_request_and_secret_ones_never_as_cells(self):
        node, rows = self.node(STORED, STORED), [{"a": 1, "Key": "k", "b": "private"}, {"c": 3, "KEY": "k", "a": 2}]
        for keep in False, True:
            self.client(node).submit_batch("image", ["{a}"], iter(rows), secret_env={"K": "{key}"}, keep_columns=keep)
        self.assertNotIn(b"private", node.seen[0].body)
        head, *items = map(json.loads, node.seen[1].body.splitlines())
        self.assertEqual(head["columns"], ["a", "b", "c"])
        self.assertEqual([item["row"] for item in items], [["1", "private"], ["2", "", "3"]])

    def test_a_misspelled_secret_column_is_not_kept(self):
        client, rows = self.client(self.node(STORED, STORED)), [{"a": 1, "token": "hidden"}]
        for value in "Bearer {password}", "{password}", "{token:s}", "{a}:{tokn}":
            with self.assertRaisesRegex(ValueError, "keep_columns would store"):
                client.submit_batch("image", ["{a}"], rows, secret_env={"T": value}, keep_columns=True)
        client.submit_batch("image", ["{a}"], rows, secret_env={"T": '{"key": "{token}"}'}, keep_columns=True)

    def test_an_earlier_release_gets_the_cells_without_the_line(self):
        (self.dir / "t").write_text("a,b\n1,2\n")
        rows = pickle.loads(pickle.dumps(ecs.read_table(self.dir / "t")))
        node = self.node(problem(400, "invalid_task", errors=[{"pointer": "/items/0/line"}]), STORED)
        self.client(node).map("image", ["{a}"], rows, download={"/out": self.dir / "{a}"})
        self.assertEqual(json.loads(node.seen[1].body.splitlines()[1]), {"args": ["1"], "cells": {"a": "1"}})

    def test_an_outdated_run_can_only_be_cancelled_or_deleted(self):
        run = {"id": "0a", "retries": ["0b"]}
        node = self.node(answer({**run, "outdated_because": "it was skipped"}), *[answer(run)] * 6)
        batch = self.client(node).batch("prices")
        for method in batch.results, batch.failures, batch.retry, batch.wait:
            self.assertRaisesRegex(ecs.Error, "it was skipped.*'0a'", method)
        batch.cancel()
        self.assertEqual([seen.path for seen in node.seen[-2:]], ["/v2/batches/0a/cancel", "/v2/batches/0b/cancel"])

    def test_waiting_for_a_name_that_hides_your_own_batch_is_refused(self):
        node = self.node(answer({"id": "0a", "state": "finished", "own_unfinished": "0b"}))
        self.assertRaisesRegex(ecs.Error, "0a.*'0b'", self.client(node).batch("prices").wait)

    def test_waiting_for_a_name_counts_its_retries(self):
        def batch(id, items, failed, **more):
            counts = dict(items=items, waiting=0, running=0, succeeded=items - failed, failed=failed, cancelled=0)
            return answer({"id": id, "state": "finished", "counts": counts, **more})
        node = self.node(batch("0a", 5, 3, retries=["0b"]), batch("0a", 5, 3), batch("0b", 3, 1))
        status = self.client(node).batch("prices").wait()
        self.assertEqual((status.items, status.succeeded, status.failed), (5, 4, 1))

    def test_an_unfinished_batch_is_not_one_with_nothing_to_retry(self):
        counts = dict(items=1, waiting=0, running=1, succeeded=0, failed=0, cancelled=0)
        node = self.node(problem(409, "nothing_to_retry"), answer({"state": "running", "counts": counts}))
        self.assertRaises(ecs.Conflict, self.client(node).batch("0a").retry, if_needed=True)
