"""Reading tables. Many cases are also those of cmd/ecsctl/batch/table."""

import csv
import io
import random
import warnings

import ecs
from fake import Case

BODY = '007;1,50\n8;5" ü\n'


class Tables(Case):
    def read(self, content, **options):
        (self.dir / "table").write_bytes(content if isinstance(content, bytes) else content.encode())
        with warnings.catch_warnings(record=True) as notes:
            warnings.simplefilter("always")
            rows = ecs.read_table(self.dir / "table", **options)
        self.notes = "\n".join(str(note.message) for note in notes)
        return rows

    def test_spellings_of_one_table(self):
        for content, note in {
            'id,size\n007,"1,50"\n8,"5"" ü"': "^$",
            "id;size\n" + BODY: "^$",
            'id;size;a, b, c, d\n007;1,50;1,2,3\n8;5" ü;1,2\n': "^$",
            'sep=:\r\nid:size\r\n007:1,50\r\n8:5" ü\r\n': "^$",
            'id , size\n007, "1,50"\n8  , 5" ü\n': "^$",
            'id;size\n007;1,50;\n8;5" ü;\n': "^$",
            ';id;size\n0;007;1,50\n1;8;5" ü\n': "^$",
            "Sizes, in inches, 2024\nid;size\n" + BODY: "line 2 is the header",
            "Sizes;\n;\nid;size\n" + BODY: "line 3 is the header",
            '\ufeffid;size\n007;1,50\n\ufeffid;size\n8;5" ü\n': "line 3 repeats",
            "id;size;note\n" + BODY: "line 2 has fewer cells",
            '{"id":"007","size":"1,50"}\n\n{\n "size": "5\\" \\u00fc",\n "id": 8\n}': "^$",
        }.items():
            with self.subTest(content):
                self.assertEqual([(r["id"], r["size"]) for r in self.read(content)], [("007", "1,50"), ("8", '5" ü')])
                self.assertRegex(self.notes, note)

    def test_cells_of_one_column(self):
        for content, want in {
            'a\n1,5\nx;y|z\n"q,\nr"\n': ["1,5", "x;y|z", "q,\nr"],
            "a\n1,5\n2,5\n3,5\n": ["1,5", "2,5", "3,5"],
            "a\t\n1\t\n": ["1"],
            "A,a\n1, 2 \n": [" 2 "],
            'id\ta\n1\t"Weird Al" Yankovic, Jr\n2\t"Emma" by Austen, J\n': [
                '"Weird Al" Yankovic, Jr', '"Emma" by Austen, J'
            ],
            'id,a\n1,"x" \n2, "y, z"\n': ["x", "y, z"],
            '"a";"net, in €"\n"x";"1,50"\n': ["x"],
            "id,a\n1," + "x" * 140_000: ["x" * 140_000],
            '{"a":1.50}{"a":1E3}{"a":null}{"a":[1.0, true]}': ["1.50", "1E3", "", "[1.0,true]"],
        }.items():
            with self.subTest(content[:80]):
                self.assertEqual([row["a"] for row in self.read(content)], want)

    def test_a_doubtful_reading_gets_a_warning(self):
        for content, note in {
            'id\ttitle\n1\t"a\n2\tb\n3\t36"\n4\tc\n': "line 2 has a quote that makes one row of several lines",
            'id\ttitle\n1\t"a\nb"\n': "^$",
            "Sales, March 2024\nid,name\n1,a\n2,b\n": "line 2 looks like .* header_line",
        }.items():
            with self.subTest(content):
                self.read(content)
                self.assertRegex(self.notes, note)

    def test_columns_with_one_name_are_numbered(self):
        self.assertEqual(self.read("id,note,note\n1,a,b\n"), [{"id": "1", "note.1": "a", "note.2": "b"}])
        self.assertRegex(self.notes, "line 1 has 2 columns with the name 'note'")

    def test_the_name_of_a_single_column_may_have_punctuation(self):
        for name in "file.name", "Full name:", "s3://path":
            with self.subTest(name):
                content = f"{name}\na,b.txt\nc,d.txt\ne,f.txt\n"
                self.assertRaisesRegex(ValueError, "line 1 or line 2 .* header_line", self.read, content)
                self.assertEqual(self.read(content, header_line=1)[0], {name: "a,b.txt"})

    def test_a_header_that_may_be_a_title_is_not_guessed(self):
        for content, line, want in [
            ("a\nSmith, John\nDoe, Jane\n", 1, ["Smith, John", "Doe, Jane"]),
            ("a\nls | wc\nps | wc\n", 1, ["ls | wc", "ps | wc"]),
            ("a\r\r\n1,5\r\r\n2,5\r\r\n", 1, ["1,5", "2,5"]),
            ("a,\nhttp://x,a note\nhttp://y,\n", 1, ["http://x", "http://y"]),
            (",,a\nx,y,1\nx,z,2\n", 1, ["1", "2"]),
            ("Fruit\n\na\npear\napple\n", 3, ["pear", "apple"]),
            ("Sales\na,2023,2024\nx,1,2\ny,3,4\n", 2, ["x", "y"]),
        ]:
            with self.subTest(content):
                self.assertRaisesRegex(ValueError, f"line {line} .* header_line", self.read, content)
                self.assertEqual([row["a"] for row in self.read(content, header_line=line)], want)

    def test_a_refusal_names_its_cause(self):
        for content, message in [
            (b"PK\x03\x04", "workbook"),
            (b"a,b\n\xfc,1\n", "line 2 .*cp1252"),
            ("a\0,\0", "utf-16"),
            ('a,b\n"x\ny",1\n1,2,3\n', "line 4 has more cells"),
            ("a,b\n1,5,\n2,x\n", "line 2 has more cells"),
            ('a,b\n"1,2\n3,4\n', "line 2 .* quote"),
            ('a,b\n1,"5\\" disk"\n', "line 2 .* doubles it"),
            ("a,a.1,a\n1,2,3\n", "2 columns"),
            ("a,b;c\n0,0;1\n", "with separator"),
            ("id;4711\nby;Ann\n;\nid;size\n" + BODY, "line 4 .* header_line"),
            ('{"a":1}\n\n{"a":1', "line 3 is not an object"),
            ('// a comment\n{"a":1}', "line 1 is not an object"),
            ('["a","b"]\n["c","d"]', "line 1 is not an object"),
            ('{"a":1,"a":2}', "two members"),
        ]:
            with self.subTest(content):
                self.assertRaisesRegex(ValueError, message, self.read, content)
        rows = self.read(b"x;y\na,b;c\n0,0;\xfc\n", separator=";", header_line=2, encoding="cp1252")
        self.assertEqual(rows, [{"a,b": "0,0", "c": "ü"}])

    def test_what_is_written_is_read(self):
        for seed in range(500):
            chance, file = random.Random(seed), io.StringIO()
            names = ["id", "Straße", "net in €", "two\nlines"][:chance.randint(2, 4)]
            rows = [
                {name: "".join(chance.choices(',;\t|"\n 語', k=chance.randrange(3))) + "0" for name in names}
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
