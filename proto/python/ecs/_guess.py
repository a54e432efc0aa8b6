"""Guesses what braces were meant to be, by the rules of ecsctl (cmd/ecsctl/batch/pattern/guess.go)."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Collection

_LIKE_A_NAME = re.compile(r"""[^\W\d]\w*([ .-]\w+)*( \([^()$"'.]+((?<=[A-Za-z0-9_])\.[^()$"'.]*)*\))?""")
_LIKE_AWK = re.compile(r"\s*(print|printf|next|exit|getline)\b")
# These begin curl's %{http_code}, Ruby's #{x}, git's @{u} and ^{tree}, and \p{L} in a regular expression.
_FOREIGN = ("%", "#", "@", "^", r"\p")
# This stands in the braces of JSON, awk, jq, Jinja and shells, but in no heading of a column.
_LIKE_CODE = re.compile(r"""(?a)["`;=\\\n]|\+\+|\$\w|\.\.|(^|[\s:(])(\.[A-Za-z_\[]|')|^[^:]*,|,[^,:]*:|^%.*%$""")
# This may be a heading, but is more likely code if it stands in a script.
_LIKE_AN_EXPRESSION = re.compile(r"(?a)[:!|<>*+]|\w[(\[]")
# A name with a conversion or a format of Python, or with a format of a date.
_FORMATTED = re.compile(r"(?a)([^:!]+)(![rsa]|(![rsa])?:(%.+|(.?[<>^=])?[+-]?#?\d*[,_]?(\.\d+)?[bdeEfFgGnosxX%]?))")
_LIKE_AN_OBJECT = re.compile(r"^ .* $|: ")  # of JavaScript or jq


def like_a_name(name: str) -> bool:
    """Report whether a text in braces could be meant as the name of a column."""
    return bool(_LIKE_A_NAME.fullmatch("".join(c for c in name if not unicodedata.category(c).startswith("M"))))


def seems_a_column(name: str, before: str, columns: Collection[str]) -> bool:
    """Report whether a name in braces, which follow the text `before`, was probably meant as a column."""
    is_a_name = not before.endswith(_FOREIGN) and like_a_name(name)
    return not _LIKE_AWK.match(name) and (is_a_name or resembles(name, columns, 80) or has_format(name, columns))


def has_format(name: str, columns: Collection[str]) -> bool:
    """Report whether a name is a column with a format, as in {id:03d}."""
    found = _FORMATTED.fullmatch(name)
    return found is not None and found[1].lower() in map(str.lower, columns)


def is_stray(found: re.Match[str], in_script: bool, columns: Collection[str]) -> bool:
    """Report whether braces that name no column may have been meant as one, or as an escape."""
    name = found[0].strip("{}")
    if name.startswith("${") or _LIKE_AWK.match(name):
        return False
    if found[0].startswith("{{"):
        is_a_count = name.isdecimal() and found[0] != found.string
        return not seems_a_column(name, "", columns) and (is_a_count or resembles(name, columns, 50))
    if _LIKE_CODE.search(name) or not any(map(str.isalpha, name)):
        return False
    if in_script and _LIKE_AN_OBJECT.search(name) and not resembles(name.strip(), columns, 50):
        return False
    if resembles(name, columns, 50) or re.split(r"[:!|\[]", name)[0].rstrip().lower() in map(str.lower, columns):
        return True
    is_foreign = found.string.endswith(_FOREIGN, 0, found.start())
    return not is_foreign and not (in_script and _LIKE_AN_EXPRESSION.search(name))


def resembles(name: str, columns: Collection[str], percent: int) -> bool:
    """Report whether a name and a column have all but two characters in common, and at least a percentage of them."""
    # A script such as jq's {id:.id} or awk's {sum++} has the names of columns on purpose.
    return len(name) > 1 and not re.search("[$\"':;,=+]", name) and any(
        _differ_by(name, column, min(2, len(name + column) * (100 - percent) // 100)) for column in columns
    )


def _differ_by(a: str, b: str, most: int) -> bool:
    while a and b and a[0] == b[0]:
        a, b = a[1:], b[1:]
    if not a or not b:
        return len(a + b) <= most
    return most > 0 and (_differ_by(a[1:], b, most - 1) or _differ_by(a, b[1:], most - 1))
