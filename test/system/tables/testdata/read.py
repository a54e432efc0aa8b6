"""Reads a table with pandas and LibreOffice, and prints what is wrong. stdin has each item's stdout in a JSON array."""

import json
import pathlib
import re
import subprocess
import sys
from xml.etree import ElementTree

import pandas

file, stdouts = pathlib.Path(sys.argv[1]), json.load(sys.stdin)
skus = [f"00{i}" for i in range(len(stdouts))]
changes = [-i - 0.5 for i in range(len(stdouts))]

frame = pandas.read_csv(file, dtype={"sku": str})
if list(frame.sku) != skus or list(frame.change) != changes:
    print("pandas has moved rows or changed numbers")
else:
    for got, want in zip(frame.stdout.fillna(""), stdouts):
        want = re.sub('([;\t\n][ "]*)=', r"\1'=", want)
        if got not in (want, "'" + want) and not re.search("[\x00\x1b\ufffd]|\r(?!\n)", want):
            print(f"pandas has changed {want!r:.80} into {got!r:.80}")

TABLE = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
# The second import also splits at semicolons and tabs, as the dialog does, and trims spaces. The third takes quoted
# cells as text. The last two do not split at commas, so they cannot keep the rows, but must not evaluate anything.
for separators, as_text, trims in [("44", "false", "false"), ("44/59/9", "false", "true"), ("44", "true", "false"),
                                   ("59", "false", "true"), ("9", "false", "false")]:
    options = f"CSV:{separators},34,76,1,,1033,{as_text},false,false,false,{trims},0,true"
    subprocess.run(["soffice", f"-env:UserInstallation={file.parent.as_uri()}/profile", "--headless",
                    f"--infilter={options}", "--convert-to", "fods", "--outdir", file.parent, file],
                   check=True, capture_output=True)
    sheet = ElementTree.parse(file.with_suffix(".fods"))
    file.with_suffix(".fods").unlink()
    formulas = [cell.get(TABLE + "formula") for cell in sheet.iter() if cell.get(TABLE + "formula")]
    if formulas:
        print(f"LibreOffice has evaluated {formulas[:3]} with {options}")
    rows = [["".join(cell.itertext()).strip() for cell in row] for row in sheet.iter(TABLE + "table-row")][1:]
    want = [[sku if as_text == "true" else sku[2:], str(change)] for sku, change in zip(skus, changes)]
    moved = [(row, stdout) for row, first, stdout in zip(rows, want, stdouts) if row[:2] != first or any(row[6:])]
    if "44" in separators and (moved or len(rows) != len(want)):
        print(f"LibreOffice has moved {moved!r:.300} with {options}")
