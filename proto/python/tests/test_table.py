"""Reading tables."""

import csv
import io
import random
import warnings

import ecs
from ecs._pattern import find_column
from fake import Case, shared_cases


class Tables(Case):
    def read(self, content, **options):
        (self.dir / "table").write_bytes(content if isinstance(content, bytes) else content.encode())
        with warnings.catch_warnings(record=True) as notes:
            warnings.simplefilter("always")
            rows = ecs.read_table(self.dir / "table", **options)
        self.notes = "\n".join(str(note.message) for note in notes)
        return rows

    def test_shared_cases(self):
        client = self.client(self.node())
        for case in shared_cases("tables.json"):
            want, columns = case.get("python", case), case.get("columns", ["a"])
            content = case["file"].encode("latin-1" if case.get("latin1") else "utf-8")
            options = {name: case.get(name) for name in ("separator", "header_line")}
            with self.subTest(content, **options):
                if "error" in want:
                    with self.assertRaisesRegex(ValueError, want["error"]):
                        client.dry_run("image", [f"{{{name}}}" for name in columns], self.read(content, **options))
                    continue
                rows = self.read(content, **options)
                self.assertEqual([[row.get(find_column(name, row)) for name in columns] for row in rows], want["rows"])
                self.assertRegex(self.notes, want.get("note", "^"))
                if "doubted" in want:
                    self.assertRaisesRegex(ValueError, "line .*as_is=True", client.dry_run, "image", ["{a}"], rows)
                    client.dry_run("image", ["{a}"], rows, as_is=True)
                else:
                    self.assertEqual([row.doubt for row in rows if getattr(row, "doubt", "")], [])
                if "lines" in case:
                    self.assertEqual([row.line for row in rows], case["lines"])

    def test_a_cell_may_be_longer_than_the_module_csv_allows(self):
        self.assertEqual(self.read("id,a\n1," + "x" * 140_000)[0]["a"], "x" * 140_000)

    def test_a_title_that_is_taken_for_the_header_gets_a_warning(self):
        self.read("Sales, March 2024\nid,name\n1,a\n2,b\n")
        self.assertRegex(self.notes, "line 2 looks like .* header_line")

    def test_columns_with_one_name_are_numbered(self):
        self.assertEqual(self.read("id,note,note\n1,a,b\n"), [{"id": "1", "note.1": "a", "note.2": "b"}])
        self.assertRegex(self.notes, "line 1 has 2 columns with the name 'note'")

    def test_the_name_of_a_single_column_may_have_punctuation(self):
        for name in "file.name", "Full name:", "s3://path":
            with self.subTest(name):
                content = f"{name}\na,b.txt\nc,d.txt\ne,f.txt\n"
                self.assertRaisesRegex(ValueError, "line 1 or line 2 .* header_line", self.read, content)
                self.assertEqual(self.read(content, header_line=1)[0], {name: "a,b.txt"})

    def test_another_encoding(self):
        rows = self.read(b"x;y\na,b;c\n0,0;\xfc\n", separator=";", header_line=2, encoding="cp1252")
        self.assertEqual(rows, [{"a,b": "0,0", "c": "ü"}])

    def test_what_is_written_is_read(self):
        for seed in range(500):
            chance, file = random.Random(seed), io.StringIO()
            names = ["id", "Straße", "net in €", "two\nlines"][:chance.randint(2, 4)]
            rows = [
                {name: "".join(chance.choices(',;\t|"\r\n 語', k=chance.randrange(3))) + "0" for name in names}
                for _ in range(chance.randint(1, 6))
            ]
            writer = csv.writer(file, delimiter=chance.choice(",;\t|"))
            if chance.randrange(2):
                writer.writerow(["Report"] + [""] * chance.choice([0, len(names) - 1]))
            for row in [names, *(row.values() for row in rows)]:
                writer.writerows([[""] * len(names)] * (chance.randrange(4) == 0) + [row])
            with self.subTest(file.getvalue()):
                self.assertEqual(self.read(file.getvalue().encode(chance.choice(["utf-8-sig", "utf-16"]))), rows)

    def test_random_text_gives_rows_of_text_or_names_the_file(self):
        chance = random.Random(1)
        for _ in range(1000):
            content = "".join(chance.choices([*',;\t"\n\n\r ab1[]}', '{"a":', "sep="], k=chance.randrange(20)))
            try:
                rows = self.read(content, header_line=chance.choice([None, None, 2]))
            except ValueError as error:
                self.assertRegex(str(error), "table: .*(line|separator)")
            else:
                self.assertTrue(all(type(cell) is str for row in rows for cell in row.values()))
