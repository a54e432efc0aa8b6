"""The secrets that each item of a batch has of its own."""

import asyncio
import csv
import io
import json
import warnings

import ecs
from fake import STORED, Case, problem

ROWS = [{"user": "ann", "password": "hunter2"}]
OWN = {"P": "{password}"}


class ItemSecrets(Case):
    def test_a_cell_is_sent_only_as_a_secret(self) -> None:
        node = self.node(STORED, STORED)
        literals = {"A": '{"a":{"user":1}}', "B": "{{password}}${password}{}"}
        self.client(node).submit_batch("image", ["{user}"], ROWS, secret_env={"P": "<{Password}>", **literals})
        head, item = map(json.loads, node.seen[0].body.splitlines())
        self.assertEqual(head["task"]["secret_env"], [f"{name}={value}" for name, value in literals.items()])
        self.assertEqual(item, {"args": ["ann"], "secret_env": ["P=<hunter2>"], "cells": {"user": "ann"}})

        self.client(node).submit_batch("image", [], [given := ecs.Item(["a"], secret_env={"P": "{hunter2}"})])
        self.assertEqual(json.loads(node.seen[1].body.splitlines()[1]), {"args": ["a"], "secret_env": ["P={hunter2}"]})
        self.assertNotIn("hunter2", repr(given))

    def test_a_dry_run_has_only_the_names(self) -> None:
        client = ecs.AsyncClient(self.node().url, key="k", secret="s")
        (item,) = asyncio.run(client.dry_run("image", ["crawl"], ROWS, secret_env=OWN))
        self.assertEqual(item.secret_env, ("P",))
        self.assertNotIn("hunter2", repr(item))

    def test_no_error_or_warning_shows_a_secret(self) -> None:
        client = self.client(self.node())
        for kind, want, word, inputs, secrets in (
            (ValueError, "also stands in the command", "{PASSWORD}", ROWS, OWN),
            (ValueError, "did you mean {password}", "{user}", ROWS, {"P": "{pasword}"}),
            (ValueError, "none of the columns", "{user}", csv.DictReader(io.StringIO("ann,hunter2\nb,c\n")), OWN),
            (ValueError, "read_table", "crawl", ["user,password", "ann,hunter2"], OWN),
            (ValueError, "inputs[1]: the row lacks {password}", "{user}", ROWS + [{"user": "bob"}], OWN),
            (UserWarning, "{user} of P also stands", "{user}", ROWS, {"P": "{user}:{password}"}),
            (ValueError, "name no column", "{user}", ROWS, {"P": "{hunter2}"}),
            (UserWarning, "{password} is empty", "crawl", [{"password": None}], OWN),
        ):
            with self.subTest(want), warnings.catch_warnings():
                warnings.simplefilter("error", UserWarning)
                with self.assertRaises(kind) as caught:
                    client.dry_run("image", [word], inputs, secret_env=secrets)
                self.assertIn(want, str(caught.exception))
                self.assertNotIn("hunter2", str(caught.exception))

    def test_an_older_cluster_runs_no_item_without_its_secret(self) -> None:
        fault = {"pointer": "/items/0/secret_env", "detail": "is not a known member"}
        client = self.client(self.node(problem(400, "invalid_task", errors=[fault])))
        with self.assertRaisesRegex(ecs.InvalidRequest, "the cluster is too old"):
            client.submit_batch("image", ["crawl"], ROWS, secret_env=OWN)
