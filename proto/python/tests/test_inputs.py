"""What the inputs of a batch become: commands, files for each item, and places for downloads."""

import array
import collections
import csv
import email
import io
import json
import os
import random
import tarfile
import tracemalloc
import warnings
from pathlib import Path
from unittest import mock

import ecs
from ecs._duration import duration
from ecs._pace import pace_members
from fake import CUT, STORED, Case, answer, page, problem, shared_cases


class Planned(Case):
    def setUp(self):
        super().setUp()
        self.planner = self.client(self.node())

    def plan(self, command, inputs, **options):
        """Make a dry run in which warnings are errors."""
        with warnings.catch_warnings():
            warnings.simplefilter("error", UserWarning)
            return self.planner.dry_run("image", command, inputs, **options)

    def warned(self, command, inputs, **options):
        """Return the first command of a dry run, and its warnings."""
        with warnings.catch_warnings(record=True) as notes:
            warnings.simplefilter("always", UserWarning)
            items = self.planner.dry_run("image", command, inputs, **options)
        return items[0].command, "\n".join(str(note.message) for note in notes if note.category is UserWarning)

    def doubted(self, message, command, inputs, **options):
        """Check that a dry run is refused, and return its first command with as_is=True."""
        self.assertRaisesRegex(ValueError, f"{message}.*as_is=True", self.plan, command, inputs, **options)
        return self.plan(command, inputs, as_is=True, **options)[0].command

    def commands(self, command, inputs):
        return [item.command for item in self.plan(command, inputs)]


class Commands(Planned):
    def test_numbers_and_paths(self):
        self.assertEqual(self.commands([3], [0, Path("a"), (0.5, "b")]), [["3", "0"], ["3", "a"], ["3", "0.5", "b"]])

    def test_the_lines_of_a_file_lose_their_ends(self):
        self.assertEqual(self.commands([], io.StringIO("\ufeffa\r\n\n b \nc")), [["a"], [" b "], ["c"]])
        self.doubted("line breaks", [], ["a\n", "b\n", "c"])

    def test_shared_patterns(self):
        row = {"id": "7", "price": "{id}", "HOME": "h", "first name": "Ann"}
        for case in shared_cases("patterns.json"):
            with self.subTest(case["word"]):
                arguments = [case["word"], "{id}"], [row]
                if "doubted" in case:
                    self.assertEqual(self.doubted("would stay as it is", *arguments)[0], case["want"])
                elif case["want"]:
                    self.assertEqual(self.commands(*arguments)[0][0], case["want"])
                else:
                    self.assertRaisesRegex(ValueError, "'id', 'price', 'HOME'", self.plan, *arguments)

    def test_a_column_is_filled_in_or_refused_in_every_option(self):
        rows = [{"id": 7}]
        for name, value in dict(
            stdin='{"id": {id}}', workdir="/{ID}", user="{id}", entrypoint=["{id}"], outputs=["/{id}"], memory="{id}",
            labels={"a": "{id}"}, allow_hosts=["{id}.test"], secrets={"A": "{id}"}, constraints=["a=={id}"],
            env={"{id}": "a"}, secret_env={"A{id}": "a"}, webhook={"url": "http://a.test/{id}", "secret": "s"},
            registry_auth={"username": "{id}", "password": "p"},
        ).items():
            with self.subTest(name):
                self.assertRaisesRegex(ValueError, f"{name}.* same for all", self.plan, ["{id}"], rows, **{name: value})
        self.assertRaisesRegex(ValueError, "image is the same", self.planner.dry_run, "app:{id}", ["{id}"], rows)
        [item] = self.plan([], rows, files={"/a{id}": b"a", "/b{id}": self.dir, "/c": b""}, stdin=b"{id}")
        self.assertEqual(item.files, {"/a7": b"a", "/b7": str(self.dir)})
        for name, value in dict(
            env={"A": "{id[0]}"}, files={"/{Order #}": b""}, workdir="/{idd}", stdin="{id:03d}\n",
            secret_env={"A": "hunter2{id:03d}"},
        ).items():
            with self.subTest(name):
                self.doubted("^(?!.*hunter2).*as (it is|they are)", ["{id}"], rows, **{name: value})
        self.plan(["{id}"], rows, stdin='x = 1\nprint(f"{x} ${id}")')

    def test_shared_durations(self):
        for case in shared_cases("durations.json"):
            with self.subTest(text := case["text"]):
                if case["seconds"] is None or "d" not in text:
                    self.assertEqual(duration(text), text)  # the cluster judges it
                else:
                    self.assertEqual(duration(text), f"{case['seconds']}s")
        self.assertEqual(pace_members(None, "129600/1d12h", None), {"rate": 1})

    def test_columns(self):
        rows = csv.DictReader(io.StringIO("\ufeffid,Full name,private\n007,{id},x\n"))
        [item] = self.plan(["{id}-{full name}"], rows, env={"A": "{id}", "B": "b"})
        self.assertEqual(item.command, ["007-{id}"])
        self.assertEqual((item.env, item.cells), ({"A": "007"}, {"id": "007", "full name": "{id}"}))
        rows = [{0: value} for value in (None, float("nan"), 1.5, True, [1, "ä"])]
        self.assertEqual(self.commands(["{0}"], rows), [[""], [""], ["1.5"], ["true"], ['[1,"ä"]']])

    def test_arrays_arrive_whole(self):
        values = array.array("d", [0.123456789012, float("nan")])  # it has tolist, as the types of numpy do
        rows = [{"a": values}, {"a": {"b": [values]}}]
        self.assertEqual(self.commands(["{a}"], rows), [["[0.123456789012,null]"], ['{"b":[[0.123456789012,null]]}']])
        node = self.node(STORED)
        self.client(node).submit_batch("image", [], ["a"], retry={"on_exit_codes": array.array("i", [3])})
        self.assertIn(b'"on_exit_codes":[3]', node.seen[0].body)

    def test_a_field_of_a_named_tuple_is_no_column(self):
        rows = [collections.namedtuple("Row", "url")("a")]
        self.doubted("{url} would stay as it is", ["{url}"], rows)
        self.assertEqual(self.commands(["${url}"], rows), [["${url}", "a"]])

    def test_map_treats_inputs_as_a_dry_run_does(self):
        node = self.node(*[STORED] * 4)
        client = self.client(node)
        with self.subTest("an open file"):
            client.map("image", [], io.StringIO("a\n"))
            self.assertIn(b'{"args":["a"]}', node.seen[0].body)
        with self.subTest("a number of retries"):
            client.map("image", [], ["a"], retry=3)
            self.assertIn(b'"retry":{"program":3}', node.seen[1].body)
        with self.subTest("code"), self.assertRaisesRegex(ValueError, r"""inputs\[1\].*id=1&page=2.*'sh', '{}'"""):
            client.map("image", ["sh", "-c", "echo {}"], iter(["a", "?id=1&page=2"]))
        with self.subTest("a large input"), self.assertRaisesRegex(ValueError, r"inputs\[0\].*files="):
            client.map("image", [], [ecs.Item(stdin=bytes(200_000))])

    def test_mistakes_name_the_input_and_the_remedy(self):
        for command, inputs, message in [
            (["{ulr}"], [{"url": "a"}], "no column {ulr}: the columns are 'url'"),
            (["{a}"], [{"a": 1}, {"b": 2}], r"inputs\[1\]: the row lacks {a}"),
            (["{b}"], [{"a": 1}, {"a": 2, "b": 3}], r"inputs\[0\]: the row lacks {b}"),
            (["{b}"], iter([{"a": 1}, {"a": 2, "b": 3}]), "no column {b} in the first row"),
            (["{b}"], csv.DictReader(["a,b", "1,2", "3"]), r"inputs\[1\]: the row lacks {b}"),
            (["{b}"], csv.DictReader(["a,b", "1", "2,3"]), r"inputs\[0\]: the row lacks {b}"),
            (["{a}"], csv.DictReader(["a", "1,2"]), "more cells than the header"),
            (["{}"], [{"a": 1}], "no {column} stands"),
            (["{a}"], [{"a": 1}, "b"], "all inputs must be dictionaries"),
            ([], ["a", float("nan")], r"inputs\[1\]: .*NaN"),
            ([], [bytearray(b"ab")], "not bytearray"),
            ([], Path("urls.txt"), r"open\(path\)"),
            ([], ["a", ecs.Item(stdin=os.urandom(200_000))], r"inputs\[1\]: .*256 KiB.*Item\(files="),
        ]:
            with self.subTest(message):
                self.assertRaisesRegex((TypeError, ValueError), message, self.plan, command, inputs)

    def test_a_short_row_may_lack_what_is_not_used_or_has_a_default(self):
        self.assertEqual(self.commands(["{a}"], csv.DictReader(["a,b", "1"])), [["1"]])
        self.assertEqual(self.commands(["{b}"], csv.DictReader(["a,b", "1"], restval="")), [[""]])

    def test_shared_commands(self):
        for case in shared_cases("commands.json"):
            for place, value in ("{}", "a;b"), ("{x}", {"x": "a;b"}):
                with self.subTest(command := case["command"].replace("{}", place)):
                    if "refusal" in case:
                        self.assertRaisesRegex(ValueError, case["refusal"], self.plan, command.split(), [value])
                    else:
                        self.plan(command.split(), [value])

    def test_shared_scripts(self):
        for case in shared_cases("scripts.json"):
            with self.subTest(case["command"]):
                self.plan(case["command"], case["harmless"])
            for value in case["refused"]:
                with self.subTest(case["command"], value=value):
                    self.assertRaisesRegex(ValueError, "would interpret", self.plan, case["command"], [value])

    def test_an_input_that_would_not_arrive_is_refused(self):
        for command, value, options, message in [
            (["sh", "-c", 'echo "$1"'], "a", {}, r"is \$0"),
            (["sh", "-c", 'echo "$1"'], ["a", "b"], {}, r"is \$0"),
            (["wc -l {a}"], {"a": "a b"}, {"entrypoint": ["sh", "-c"], "as_is": True}, "would interpret"),
            (["{a}"], {"a": 1}, {"entrypoint": ["sh", "-c", "echo ${1}"]}, r"is \$0"),
            (["env"], "a", {"env": {"X": "{}"}}, "stay as it is in a variable"),
            (["env"], "a", {"secret_env": {"X": "{}"}}, "not secret"),
            (["cat"], "a", {"stdin": "{}"}, "stay as it is in .*stdin"),
        ]:
            with self.subTest(command):
                self.assertRaisesRegex(ValueError, message, self.plan, command, [value], **options)
        self.assertRegex(self.warned(["sh", "-c", "awk '{print $1}' /in"], ["a"])[1], r"is \$0")
        self.plan(["sh", "-c", 'echo "$1"'], [["sh", "a"]])
        self.plan(["sh", "-c", "cat"], [ecs.Item(stdin="a")])
        self.plan(["echo", "{}"], ["a"], env={"JSON": "{}"})
        self.plan(["echo"], ["a"], env={"JSON": '{"a": {}}'})

    def test_an_open_table_is_refused(self):
        (self.dir / "a.CSV").write_text("a,b\nc,d\n")
        with open(self.dir / "a.CSV") as file:
            self.assertRaisesRegex(ValueError, "read_table", self.plan, [], file)
        for case in shared_cases("lines.json"):
            with self.subTest(case["file"]):
                arguments = [case.get("word", "")], io.StringIO(case["file"])
                if "refused" in case:
                    self.assertRaisesRegex(ValueError, "read_table", self.plan, *arguments)
                else:
                    self.assertEqual("read_table" in self.warned(*arguments)[1], "warns" in case)

    def test_random_words_are_filled_or_refused(self):
        chance = random.Random(1)
        for _ in range(1000):
            word = "".join(chance.choices(["{", "}", "$", "a", "b", " ", "{a}"], k=6))
            try:
                [_, filled], _ = self.warned(["{a}", word], [{"a": "a"}], as_is=True)
            except ValueError as error:
                self.assertIn("there is no column", str(error))
            else:
                self.assertEqual(*[[c for c in text if c not in "{} "] for text in (word, filled)])


class OwnFiles(Planned):
    def uploads(self, node):
        """Return the first index of each upload, and the contents of the files of its items."""
        uploads = []
        for seen in node.seen[1:]:
            form = email.message_from_bytes(f"Content-Type: {seen.headers['Content-Type']}\n\n".encode() + seen.body)
            tars = [tarfile.open(fileobj=io.BytesIO(part.get_payload(decode=True))) for part in form.get_payload()]
            uploads.append((seen.query["first"], [[tar.extractfile(file).read() for file in tar] for tar in tars]))
        return uploads

    def test_they_are_sent_in_pieces_from_where_the_cluster_lacks_them(self):
        items = [ecs.Item(files={"/in": data} if data else {}) for data in (b"0", b"1", None, b"3", None)]
        node = self.node(answer({"id": "0b1", "state": "running", "item_files_stored": 1}), CUT, *[answer({})] * 2)
        with mock.patch("ecs._item_files._MOST_ITEMS_PER_UPLOAD", 2):
            self.client(node).submit_batch("image", [], items)
        self.assertEqual(self.uploads(node), [("1", [[b"1"], []])] * 2 + [("3", [[b"3"], []])])

    def test_the_upload_ends_with_the_batch_and_takes_little_memory(self):
        with open(self.dir / "big", "wb") as file:
            file.truncate(20 << 20)
        node = self.node(answer({"id": "0b1", "state": "running"}), problem(409, "stale"))
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        self.client(node).submit_batch("image", [], [self.dir / "big"] * 100, files={"/in": "{}"})
        self.assertLess(tracemalloc.get_traced_memory()[1], 8 << 20)
        self.assertEqual([int(seen.headers["Content-Length"]) >> 20 for seen in node.seen], [0, 20])

    def test_they_are_checked_first(self):
        (self.dir / "a").touch()
        files = {"/in": self.dir / "{}"}
        [item] = self.plan(["wc"], ["a"], files=files)
        self.assertEqual((item.command, item.files), (["wc"], {"/in": str(self.dir / "a")}))
        self.assertRaisesRegex(FileNotFoundError, r"inputs\[1\].*/b", self.plan, [], ["a", "b"], files=files)
        self.assertRaisesRegex(ValueError, "leads out", self.plan, [], [f"../{self.dir.name}/a"], files=files)
        self.assertRaisesRegex(ValueError, "is empty", self.plan, [], [""], files=files)
        (self.dir / "{}").touch()
        self.assertEqual(self.plan([], ["a"], files=files)[0].files, {})


class Downloads(Planned):
    def places(self, names, pattern="{}"):
        items = self.plan([], names, download={"/out": f"{self.dir}/{pattern}"})
        return [os.path.relpath(item.download["/out"], self.dir.resolve()) for item in items]

    def test_names(self):
        self.assertEqual(self.places(["/a/b", "../c", "http://h/p"]), ["a/b", "c", "http%3A%2F%2Fh%2Fp"])
        self.assertEqual(self.places(["a", "a"], "r"), ["r/000000", "r/000001"])
        (self.dir / "link").symlink_to(self.dir)
        for names, message in {
            "a b ./a": "0 and 2 have the same name", "a a/b": "inside each other", "a/b a": "inside each other",
            "..": "no possible name", "x" * 256: "no possible name", "link/a": "is a link",
        }.items():
            self.assertRaisesRegex(ValueError, message, self.places, names.split())

    def test_the_path_in_the_container_is_the_same_for_all_items(self):
        for path in "/out/{}.txt", "/out/{id}":
            self.assertRaisesRegex(ValueError, "same for all items", self.plan, [], ["a"], download={path: "r/{}"})

    def test_a_download_replaces_the_outputs_inside_it(self):
        for outputs, paths, want in [
            (["/out/a", "/outer"], ["/out/"], ["/outer", "/out/"]),
            ([], ["/out/a", "/out"], ["/out"]),
            (["/out"], ["/out/a"], ["/out"]),
        ]:
            node = self.node(STORED)
            self.client(node).map("image", [], ["a"], outputs=outputs, download=dict.fromkeys(paths, self.dir))
            self.assertEqual(json.loads(node.seen[0].body.splitlines()[0])["task"]["outputs"], want)

    def test_no_name_leaves_the_directory(self):
        chance = random.Random(1)
        for _ in range(500):
            name = "".join(chance.choices(["/", ".", "..", "a", "\\"], k=chance.randrange(6)))
            try:
                [place] = self.places([name], chance.choice(["r/{}", "r/.{}.", "r/{}{}/"]))
            except ValueError:
                continue
            self.assertTrue(place.startswith("r/"), (name, place))

    def test_missing_files_are_an_error_at_the_last_result(self):
        results = self.client(self.node(STORED, page(4, 0, 1, 2, 3))).map("i", [], range(4), download={"/o": self.dir})
        with self.assertWarns(UserWarning):
            self.assertEqual([next(results).index for _ in range(3)], [0, 1, 2])
        self.assertRaisesRegex(ecs.FilesIncomplete, "3 more", next, results)
