"""Reads the script of a POSIX shell or of bash as far as it decides what is quoted (cmd/ecsctl/batch/script)."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable

from ._programs import reads_code_from_stdin, without_wrappers

# While a command is read, a character for private use stands in each place, so that it survives the removal of quotes.
FIRST_PLACE = 0x100000
PLACE = re.compile("[\U00100000-\U0010fffc]")
EXPANDED = "\U0010fffd"  # stands for the result of an expansion that may contain a value

# A rule matches what a value must not have at a place.
PLAIN = "(?a)[^\\w./:,+@%=\x80-\U0010ffff-]"  # for all places whose surroundings are unclear
OPERAND = "(?a)[^\\w.\x80-\U0010ffff-]"  # leaves the names and numbers of an expression
# The question mark of a URL is harmless, because no file has a name that it could match.
_UNQUOTED = r"""[ \t\n;&|()<>'"\\$`{}*\[]|[=:]~|^(?:[^:?]|:[^/?]|:/[^/?])*:?/?\?"""
_AFTER_VARIABLE = r"(?a)^\w"
_DOUBLE_QUOTED = r'["`]|\$(?:[^ ]|\Z)|\\(?:[$`"\\\n]|\Z)'
_IN_DOCUMENT = r"`|\$(?:[^ ]|\Z)|\\(?:[$`\\\n]|\Z)"

_OPERATOR = r"<<<|<<-?|[0-9]*[<>][<>&|]?|\|\||\|&?|\([ \t]*\)|\(\(|[\n;&()]"
_BLANKS = r"(?:[ \t]|\\\n)*"
_ARGUMENT = re.compile(r"(?a)\$(?:\{#?)?[1-9@*]|\$\{?#(?:\W|\Z)")

Limit = Callable[[str, str], None]
"""Applies a rule to all places in a text."""


def is_value(text: str) -> bool:
    """Report whether a text is one place and nothing else."""
    return bool(PLACE.fullmatch(text.strip()))


@dataclasses.dataclass(frozen=True)
class _Document:
    """A here-document."""

    end: str
    quoted: bool
    strip_tabs: bool

    def may_be_completed(self, text: str) -> bool:
        """Report whether a line of the text has a place, and besides it only places and parts of the end."""
        for line in (each.strip("\t") for each in text.split("\n")):
            fixed = re.sub(f"^{PLACE.pattern}+|{PLACE.pattern}+$", "", line)
            if fixed != line and not is_value(line) and fixed in self.end:
                return True
        return False


class Reader:
    """Reads one script. `command` gets each simple command, and reports whether it runs the result of an expansion."""

    def __init__(self, limit: Limit, command: Callable[[list[str]], bool]) -> None:
        self._limit, self._command = limit, command
        self._rest = ""
        self._documents: list[_Document] = []  # those whose text begins after this line
        self._unsure = False  # a value may be read in another way than its place suggests
        self._reads_arguments = False
        self._own_arguments = False  # the script has replaced its arguments with `set`
        self._has_function = False
        self._groups = 0  # how many { are open

    def read(self, script: str) -> bool:
        """Limit the places of a script, and report whether it reads $1 or the like."""
        self._rest = script
        self._commands()
        if self._unsure:
            self._limit(script, PLAIN)
            self._limit("".join(re.findall(r"(?a)\$[A-Za-z_]\w*" + PLACE.pattern, script)), _AFTER_VARIABLE)
        return self._reads_arguments

    def _take(self, pattern: str) -> str:
        found = re.match(pattern, self._rest)
        text = found[0] if found else ""
        self._rest = self._rest[len(text):]
        return text

    def _next(self) -> str:
        found, self._rest = self._rest[:1], self._rest[1:]
        return found

    def _since(self, earlier_rest: str) -> str:
        return earlier_rest[:len(earlier_rest) - len(self._rest)]

    def _until(self, opening: str, closing: str, depth: int = 1) -> str:
        """Return the text before the closing character that matches the depth, and remove both."""
        start = self._rest
        while found := self._next():
            depth += (found == opening) - (found == closing)
            if depth == 0:
                return self._since(start)[:-1]
        self._unsure = True
        return start

    def _inside(self, text: str, read: Callable[[], object]) -> None:
        """Read a part of the script that has been cut out."""
        outer = self._rest, self._documents
        self._rest, self._documents = text, []
        read()
        self._rest, self._documents = outer

    def _commands(self, substitution: bool = False) -> None:
        """Read up to the end of the script, or of a $(...)."""
        words: list[str] = []
        depth, fed = 0, False  # fed: the command gets its stdin from the script
        self._take(_BLANKS)
        while self._rest:
            self._limit(self._take(r"#[^\n]*"), r"\n")
            found = self._take(_OPERATOR)
            if not found:
                words.append(self._word())
                self._notice(words[-1], substitution)
            elif found == "((":
                self._arithmetic()
            elif found in ("<<", "<<-"):
                fed = True
                self._announce_document(strip_tabs=found == "<<-")
            elif "<" in found or ">" in found:
                fed = fed or found == "<<<"
                self._take(_BLANKS)
                self._word()
            else:
                self._finish(words, fed)
                words, fed = [], found in ("|", "|&") or fed and not words
                self._has_function |= len(found) > 1 and found[0] == "("
                depth += found.count("(") - found.count(")")
                if found == "\n":
                    self._read_documents()
                if substitution and depth < 0:
                    return
            self._take(_BLANKS)
        self._finish(words, fed)
        self._unsure |= substitution

    def _notice(self, word: str, substitution: bool) -> None:
        self._unsure |= substitution and word == "case"  # its patterns have parentheses that are not balanced
        self._has_function |= word == "function"
        self._groups += (word == "{") - (word == "}")

    def _finish(self, words: list[str], fed: bool) -> None:
        """Look at a simple command, whose quotes have been removed."""
        self._unsure |= self._command(words) or fed and reads_code_from_stdin(words)
        name, args = without_wrappers(words)
        if name == "set" and args:
            self._own_arguments |= "--" in args or not args[0].startswith(("-", "+"))
        elif name in ("shift", "getopts") or name == "for" and args and "in" not in args:
            self._note_variables("$1")

    def _note_variables(self, expansion: str) -> None:
        """Notice whether an expansion reads the arguments of the script, and not those of a function."""
        in_function = self._has_function and self._groups > 0
        if not in_function and not self._own_arguments and _ARGUMENT.search(expansion):
            self._reads_arguments = True

    def _word(self) -> str:
        """Read a word, and return it without its quotes."""
        text = ""
        while part := self._take(r"\$'|[^ \t\n;&|()<>]"):
            if part == "\\":
                part = self._next().strip("\n")
                self._limit(part, PLAIN)
            elif part == "'":
                part = self._until("", "'")
                self._limit(part, "'")
            elif part == '"':
                part = self._quoted('"', _DOUBLE_QUOTED)
            elif part == "$'":
                part = self._until("", "'")
                self._limit(part, r"['\\]")
                self._unsure |= part.endswith("\\")  # the shells disagree on whether it has ended
            elif part in "$`":
                part = self._expansion(part)
            elif is_value(part):
                self._limit_unquoted(part, text)
            text += part
        return text

    def _limit_unquoted(self, place: str, before: str) -> None:
        self._limit(place, _UNQUOTED)
        before = re.sub(PLACE.pattern + r"+\Z", "", before)  # those values may be empty
        if not before:
            self._limit(place, "^[#~]")
        if before.endswith(("=", ":")):
            self._limit(place, "^~")
        if not before and self._rest.startswith(("<", ">")):  # as in echo 2>file
            self._limit(place, r"^[0-9]+\Z")

    def _quoted(self, end: str, rule: str) -> str:
        """Read text in which only expansions and backslashes count. An empty end stands for the end of the text."""
        text = ""
        while (part := self._next()) != end:
            if not part:
                self._unsure = True
                break
            if part == "\\":
                part = self._next()
                self._limit(part, PLAIN)
                part = part if part in ("$", "`", '"', "\\") else "\\" + part
            elif part in "$`":
                part = self._expansion(part)
            else:
                self._limit(part, rule)
            text += part
        return text

    def _expansion(self, opening: str) -> str:
        """Read what follows a $ or a backtick, and return what stands for its result."""
        start = self._rest
        bracket = "" if opening == "`" else self._take(r"\(\(|[(\[{]")
        if opening == "`":
            self._backticks()
        elif bracket == "((":
            self._arithmetic()
            return "0"
        elif bracket == "(":
            self._commands(substitution=True)
        elif bracket == "[":
            self._limit(self._until("[", "]"), OPERAND)
            return "0"
        elif bracket == "{":
            text = self._until("{", "}")
            self._limit(text, PLAIN)
            self._note_variables("${" + text + "}")
            self._unsure |= text.count('"') % 2 == 1 or text.count("'") % 2 == 1
            return EXPANDED
        else:
            return self._variable()
        # What a command prints without any variable or value, as in eval "$(ssh-agent)", has no value in it.
        source = self._since(start)
        return EXPANDED if "$" in source or PLACE.search(source) else "x"

    def _variable(self) -> str:
        name = self._take(r"(?a)[A-Za-z_]\w*|[0-9@*#?$!-]")
        self._note_variables("$" + name)
        if not name:  # a value would be the name
            self._limit(self._rest[:1], OPERAND)
            return "$"
        if name >= "A":  # a value could make the name longer
            self._limit(self._rest[:1], _AFTER_VARIABLE)
        return EXPANDED

    def _arithmetic(self) -> None:
        text = self._until("(", ")", 2)
        self._limit(text, OPERAND)
        self._note_variables(text)

    def _backticks(self) -> None:
        text = self._take(r"(?s)(?:[^`\\]|\\.)*")
        closed = self._take("`")
        self._unsure |= not closed or '\\"' in text  # its meaning depends on the quotes around
        self._limit(text, r"[`\\]")
        self._inside(re.sub(r"\\([`\\$])", r"\1", text), self._commands)

    def _announce_document(self, strip_tabs: bool) -> None:
        self._take(_BLANKS)
        start = self._rest
        end = self._word()
        spelling = self._since(start)
        self._unsure |= not end or bool(re.search("[$`]|" + PLACE.pattern, spelling))
        self._documents.append(_Document(end, bool(re.search(r"""['"\\]""", spelling)), strip_tabs))

    def _read_documents(self) -> None:
        documents, self._documents = self._documents, []
        for document in documents:
            text = self._document_text(document)
            # A value could end the document, also together with the text beside it.
            self._limit(text, r"(?m)^\t*" + re.escape(document.end) + "$")
            if document.may_be_completed(text):
                self._limit(text, PLAIN)
            if document.strip_tabs:
                self._limit(text, r"(?m)^\t")
            if not document.quoted:
                self._inside(text, lambda: self._quoted("", _IN_DOCUMENT))

    def _document_text(self, document: _Document) -> str:
        text = ""
        while self._rest:
            line, _, self._rest = self._rest.partition("\n")
            if (line.lstrip("\t") if document.strip_tabs else line) == document.end:
                break
            text += line + "\n"
        return text
