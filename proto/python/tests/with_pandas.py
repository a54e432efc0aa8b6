"""Data frames as inputs. These tests need pandas, so their file is not among those that are found by default."""

import io
import json

import pandas as pd

from fake import STORED
from test_inputs import Planned


class Frames(Planned):
    def test_cells_are_as_in_the_file_and_no_row_is_left_out(self):
        text = "id,price,day,big\n7,1.5,2024-01-31,9007199254740993\n,,,1\n8,2.0,2024-02-01,2\n"
        frame = pd.read_csv(io.StringIO(text), parse_dates=["day"])
        self.assertEqual(self.commands(["{id},{price},{day},{big}"], frame), [[line] for line in text.split()[1:]])
        self.assertEqual(self.commands(["{id}"], frame[["id"]][::-1]), [["8"], [""], ["7"]])
        self.assertEqual(self.commands(["{id}"], frame.dropna()), [["7"], ["8"]])

    def test_whole_numbers_stay_whole_in_columns_of_other_types(self):
        frame = pd.DataFrame({"id": [7, None]})
        for changed in frame.astype(object).fillna(""), frame.astype("category"):
            self.assertEqual(self.commands(["{id}"], changed), [["7"], [""]])
        self.assertEqual(self.commands(["{id}"], pd.DataFrame({"id": [7.0, "007", True]})), [["7"], ["007"], ["true"]])

    def test_every_type_has_a_missing_value(self):
        for dtype, value, want in [
            ("Int64", 7, "7"), ("Float64", 7, "7"), ("float32", 0.1, "0.1"), ("boolean", True, "true"),
            ("string", "007", "007"), ("category", 7, "7"), ("object", [1, pd.NA], "[1,null]"), ("float", "inf", "inf"),
            ("datetime64[ns, UTC]", "2024-01-31 03:00", "2024-01-31 03:00:00+00:00"), ("float", 1e18, "1e+18"),
            ("timedelta64[ns]", "1h", "0 days 01:00:00"),
        ]:
            with self.subTest(dtype):
                frame = pd.DataFrame({"a": pd.Series([value, None], dtype=dtype)})
                self.assertEqual(self.commands(["{a}"], frame), [[want], [""]])

    def test_names_of_columns(self):
        self.assertEqual(self.commands(["{1}{0}"], pd.DataFrame([["a", "b"]], index=[5])), [["ba"]])
        command, notes = self.warned(["{a.2}"], pd.DataFrame([[1, 2]], columns=["a", "a"]))
        self.assertEqual((command, "2 columns" in notes), (["2"], True))
        frame = pd.DataFrame({"id": ["x", "x"], "n": [1, 2]})
        self.assertEqual(self.commands(["{id}{n.sum}"], frame.groupby("id").agg({"n": ["sum"]})), [["x3"]])
        self.assertEqual(self.commands(["{id}{n}"], frame.set_index(["id", "n"], drop=False)), [["x1"], ["x2"]])
        self.assertRaisesRegex(ValueError, "no {column} stands", self.plan, ["echo"], frame)

    def test_a_series_is_a_list(self):
        series = pd.Series(["a", None], index=[3, 3], name="url")
        self.assertEqual(self.commands(["get"], series[:1]), [["get", "a"]])
        self.assertRaisesRegex(ValueError, "to_frame", self.plan, ["{url}"], series)
        self.assertRaisesRegex((TypeError, ValueError), r"inputs\[1\]", self.plan, [], series)

    def test_an_empty_frame_keeps_its_columns(self):
        node, frame = self.node(STORED), pd.DataFrame(columns=["id", "url"])
        self.assertEqual(self.plan(["{id}"], frame) + self.plan([], pd.DataFrame()), [])
        self.client(node).submit_batch("image", ["{id}"], frame, name="n", keep_columns=True)
        self.assertEqual(json.loads(node.seen[0].body)["columns"], ["id", "url"])
