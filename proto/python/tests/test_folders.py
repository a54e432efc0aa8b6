"""A folder of downloads has the results of one run."""

import hashlib
import io
import json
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
            (self.dir / name).parent.mkdir(exist_ok=True)
            (self.dir / name).touch()

    def files(self):
        return sorted(str(path.relative_to(self.dir)) for path in self.dir.rglob("[!.]*") if path.is_file())

    def map(self, *answers, local="", inputs=("a",), **options):
        client = self.client(self.node(*answers))
        return list(client.map("image", [], inputs, download={"/out": self.dir / local}, **options))

    def test_only_the_results_of_another_run_are_replaced(self):
        self.write("000001/of-1.5.0", "202701/mine", "README")
        self.assertRaisesRegex(FileExistsError, "000001.*replace_results=True", self.map)
        self.map(stored("0a"), *leaving("old", "t1"), replace_results=True)
        self.write("000000/mine")
        for inputs in ["a"], []:
            self.assertRaisesRegex(FileExistsError, "000000.*replace_results=True", self.map, inputs=inputs)
        self.assertEqual(self.files(), ["000000/mine", "000000/old", "202701/mine", "README"])
        self.map(stored("0b"), *leaving("new", "t2"), replace_results=True)
        self.assertEqual(self.files(), ["000000/mine", "000000/new", "202701/mine", "README"])

    def test_named_results(self):
        self.write("README")
        self.map(stored("0a"), *leaving("old", "t1"), local="{}")
        self.assertRaisesRegex(FileExistsError, "keep_results=True", self.map, local="{}", inputs=["b"])
        self.map(stored("0b"), *leaving("new", "t2"), local="{}", keep_results=True)
        self.assertEqual(self.files(), ["README", "a/new", "a/old"])
        self.map(local="{}", inputs=[], replace_results=True)
        self.assertEqual(self.files(), ["README"])
        self.write("a/unknown")
        self.assertRaisesRegex(FileExistsError, "a file of yours", self.map, local="{}", replace_results=True)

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
