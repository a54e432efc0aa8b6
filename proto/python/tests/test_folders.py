"""A folder of downloads has the results of one run."""

import hashlib
import io
import json
import os
import tarfile

import ecs
from fake import Case, answer, page


def stored(id, items=1, **more):
    return answer({"id": id, "counts": {"items": items}, **more})


def leaving(name, task):
    """The responses for the results of a batch whose only item has left a file in /out."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(tarfile.TarInfo(f"out/{name}"))
    data = archive.getvalue()
    outputs = {"bytes": len(data), "entries": 1, "sha256": hashlib.sha256(data).hexdigest()}
    return page(4, 0, task=task, name="a", outputs=outputs), answer(data)


class Folders(Case):
    def write(self, *names):
        for name in names:
            (self.dir / name).parent.mkdir(parents=True, exist_ok=True)
            (self.dir / name).touch()

    def files(self):
        return sorted(str(path.relative_to(self.dir)) for path in self.dir.rglob("[!.]*") if path.is_file())

    def map(self, *answers, local="", inputs=("a",), **options):
        client = self.client(self.node(*answers))
        return list(client.map("image", [], inputs, download={"/out": self.dir / local}, **options))

    def test_only_the_results_of_another_run_are_replaced(self):
        self.write("000000/of-1.5.0", "000001/of-1.5.0", "202701/mine", "README")
        self.assertRaisesRegex(FileExistsError, "000000.*replace_results=True.*all that is in them", self.map)
        self.map(stored("0a"), *leaving("old", "t1"), replace_results=True)
        self.write("000000/mine")
        for inputs in ["a"], []:
            self.assertRaisesRegex(FileExistsError, "000000.*replace_results=True", self.map, inputs=inputs)
        self.assertEqual(self.files(), ["000000/mine", "000000/old", "202701/mine", "README"])
        self.map(stored("0b"), *leaving("new", "t2"), replace_results=True)
        self.assertEqual(self.files(), ["000000/mine", "000000/new", "202701/mine", "README"])

    def test_named_results(self):
        self.map(stored("0a"), *leaving("old", "t1"), local="{}")
        self.write("README")
        self.assertRaisesRegex(FileExistsError, "keep_results=True", self.map, local="{}", inputs=["b"])
        self.map(stored("0b"), *leaving("new", "t2"), local="{}", keep_results=True)
        self.assertEqual(self.files(), ["README", "a/new", "a/old"])
        self.map(local="{}", inputs=[], replace_results=True)
        self.assertEqual(self.files(), ["README"])
        self.write("a/unknown")
        self.assertRaisesRegex(FileExistsError, "a file of yours", self.map, local="{}", replace_results=True)

    def test_files_that_may_be_the_users_are_neither_deleted_nor_mixed_in(self):
        for number, (local, names) in enumerate([
            ("", "000123/invoice 010203/photo"), ("", "000000/page 010203/photo"), ("", "000000/mine .ecs-results"),
            ("{}.txt", "c.txt"), ("{}.txt", "a.txt old/c.txt"), ("x/{}", "x/c .ecs-results"), ("{}", "a/in"),
        ]):
            self.write(*(f"r{number}/{name}" for name in names.split()))
            for replace in False, True:
                with self.assertRaisesRegex(FileExistsError, "yours: pass keep_results=True"):
                    self.map(local=f"r{number}/{local}", replace_results=replace)

    def test_inputs_and_the_working_directory_are_no_results(self):
        self.write("README", "r/a/in", "r/README")
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(self.dir)
        plan = self.client(self.node()).dry_run
        plan("image", [], ["a"], download={"/out": "{}"})
        plan("image", [], ["a"], files={"/in": "r/{}/in"}, download={"/out": "r/{}/"})

    def test_the_inputs_of_a_batch_are_not_replaced(self):
        self.map(stored("0a"), *leaving("page", "t1"), local="{}")
        for source in "{}/page", "{}", "a/page":
            with self.assertRaisesRegex(FileExistsError, "is an input"):
                self.map(local="{}", files={"/in": self.dir / source}, replace_results=True)
        self.assertEqual(self.files(), ["a/page"])

    def test_the_name_of_a_deleted_result_is_free_for_the_user(self):
        (self.dir / ".ecs-results").write_text(json.dumps({"batch": "0x", "place": "b", "files": ["b"]}))
        self.map(stored("0a"), *leaving("old", "t1"), local="{}")
        self.write("b")
        self.map(stored("0b"), *leaving("new", "t2"), local="{}", replace_results=True)
        self.assertEqual(self.files(), ["a/new", "b"])

    def test_a_batch_is_continued_only_into_its_own_unlisted_results(self):
        def first_result():
            record, archive = leaving("page", "t1")
            only = answer({**json.loads(record[-1]), "next": 1, "counts": {"items": 1}})
            batch = self.client(self.node(stored("0a"), only, archive)).batch("0a")
            return next(batch.results(download={"/out": self.dir / "{}"}))

        self.write("c/page")
        for _ in range(2):  # the record of the first round must not make the file pass for the user's
            self.assertRaisesRegex(ecs.FilesIncomplete, "/c'.*keep_results=True", first_result)
        (self.dir / ".ecs-results").unlink()
        self.assertRaisesRegex(FileExistsError, "keep_results=True", first_result)
        (self.dir / "c/page").unlink()
        first_result()

    def test_a_dry_run_knows_the_key_of_a_folder(self):
        self.map(stored("0a"), *leaving("page", "t1"), idempotency_key="k")
        plan, download = self.client(self.node()).dry_run, {"/out": self.dir}
        plan("image", [], ["a"], download=download, idempotency_key="k")
        self.assertRaises(FileExistsError, plan, "image", [], ["a"], download=download, idempotency_key="new")

    def test_a_key_continues_its_batch(self):
        self.map(stored("0a"), *leaving("page", "t1"))
        listed = answer({"batches": [{"id": "0a", "idempotency_key": "k"}]})
        self.assertRaises(FileExistsError, self.map, listed, idempotency_key="other")
        self.map(listed, stored("0a"), stored("0a"), *leaving("page", "t1"), idempotency_key="k")
        self.assertEqual(self.files(), ["000000/page"])

    def test_a_retry_fails_while_stale_files_stay(self):
        def results(**options):
            node = self.node(stored("0b", retry_of="0a"), stored("0a", retries=["0b"]), *leaving("page", "t2"))
            return list(self.client(node).batch("0b").results(download={"/out": self.dir}, **options))

        self.map(stored("0a"), *leaving("error.log", "t1"))
        with self.assertWarns(UserWarning):
            self.assertRaisesRegex(ecs.FilesIncomplete, "error.log.*replace_results=True", results)
        self.assertEqual(self.files(), ["000000/error.log", "000000/page"])
        results(replace_results=True)
        self.assertEqual(self.files(), ["000000/page"])

    def test_a_record_deletes_nothing_outside_its_folder(self):
        self.write("r/a", "other/mine")
        (self.dir / "r/link").symlink_to(self.dir / "other")
        files = ["a", "../other/mine", "link/mine", str(self.dir / "other/mine")]
        entry = {"batch": "0a", "place": "a", "files": files}
        (self.dir / "r/.ecs-results").write_text(json.dumps(entry) + '\n{"cut')
        self.map(local="r", inputs=[], replace_results=True)
        self.assertEqual(self.files(), ["other/mine"])
