"""Reads the script of a POSIX shell or of bash as far as it decides what is quoted (cmd/ecsctl/batch/script)."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable

from ._programs import program_at, without_wrappers
from ._variables import PLACE, Variables

# A rule matches what a value must not have at a place.
PLAIN = "(?a)[^\\w./:,+@%=\x80-\U0010ffff-]"  # for all places whose surroundings are unclear
OPERAND = "(?a)[^\\w.\x80-\U0010ffff-]"  # leaves the names and numbers of an expression
# The question mark of a URL is harmless, because no file has a name that it could match.
_SPECIAL = r"""[\t\n;&|()<>'"\\$`{}*\[]|[=:]~|^(?:[^:?]|:[^/?]|:/[^/?])*:?/?\?"""
_UNQUOTED = _SPECIAL + "| "
# echo joins its arguments with single spaces again, unless one of them becomes a flag, a comment or a pattern.
_IN_ECHO = _SPECIAL + r"|^ | \Z| [ #~]| .*\?|^-.* "
_BEGINS_WORD = "^[#~]"
_BEGINS_PATH = "^~"
_AFTER_VARIABLE = r"(?a)^\w"
_DOUBLE_QUOTED = r'["`]|\$(?:[^ ]|\Z)|\\(?:[$`"\\\n]|\Z)'
_IN_DOCUMENT = r"`|\$(?:[^ ]|\Z)|\\(?:[$`\\\n]|\Z)"

ACCEPT_PLAIN = (PLAIN, _UNQUOTED, _IN_ECHO, _BEGINS_WORD, _BEGINS_PATH, "'", _DOUBLE_QUOTED, _IN_DOCUMENT)
"""The common rules that accept whatever PLAIN accepts."""

_STANDS_ALONE = re.compile(PLACE.pattern + r"(?:[ \t]*(?:\Z|[\n;&|)<>])|[ \t]+(?:#|[0-9]+[<>]))")
_ASSIGNMENT = re.compile(r"(?a)(\w+)\+?=")
_OPERATOR = r"<<<|<<-?|<\(|[0-9]*[<>][<>&|]?|\|\||\|&?|\([ \t]*\)|\(\(|[\n;&()]"
_BLANKS = r"(?:[ \t]|\\\n)*"
_ARGUMENT = re.compile(r"(?a)\$(?:\{#?)?[1-9@*]|\$\{?#(?:\W|\Z)")

Limit = Callable[[str, str], None]
"""Applies a rule to all places in a text."""


def is_value(text: str) -> bool:
    """Report whether a text is one place and nothing else."""
    return bool(PLACE.fullmatch(text.strip()))


def distrust(text: str, limit: Limit) -> None:
    """Limit the places in a text that becomes code in a way that is not known."""
    limit(text, PLAIN)
    limit("".join(re.findall(r"(?a)\$[A-Za-z_]\w*" + PLACE.pattern, text)), _AFTER_VARIABLE)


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
    """Reads one script. `command` gets each simple command, and the places whose values may arrive at its stdin."""

    def __init__(
        self, limit: Limit, command: Callable[[list[str], str], None], variables: Variables, stdin: str
    ) -> None:
        self._limit, self._command, self._variables, self._stdin = limit, command, variables, stdin
        self._rest = ""
        self._documents: list[_Document] = []  # those whose text begins after this line
        self._unsure = False  # a value may be read in another way than its place suggests
        self._reads_arguments = False
        self._own_arguments = False  # the script has replaced its arguments with `set`
        self._has_function = False
        self._has_lists = False  # it has the patterns of a case or an array, which look like commands
        self._groups = 0  # how many { are open

    def read(self, script: str) -> bool:
        """Limit the places of a script, and report whether it reads $1 or the like."""
        self._rest = script
        self._commands()
        if self._unsure:
            distrust(script, self._limit)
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
        fed = ""  # the parts of the script that may make the stdin of the command
        start, depth, fed_level = self._rest, 0, 0
        self._take(_BLANKS)
        while self._rest:
            self._limit(self._take(r"#[^\n]*"), r"\n")
            if not fed:
                fed_level = depth + self._groups
            before = self._rest
            found = self._take(_OPERATOR)
            if not found and self._is_whole_command(words):  # the inputs are commands
                words.append(self._next())
            elif not found:
                words.append(self._word(of_echo=without_wrappers(words)[0] == "echo"))
                self._notice(words[-1], substitution)
            elif found == "((":
                self._arithmetic()
            elif found in ("<<", "<<-"):
                fed += self._announce_document(strip_tabs=found == "<<-")
            elif found == "<(":  # a program reads this pipe as it would read stdin
                self._commands(substitution=True)
                words.append("/dev/stdin")
                fed += self._since(before)
            elif "<" in found or ">" in found:
                self._take(_BLANKS)
                word = self._word()
                fed += word if found == "<<<" else ""
            else:
                self._finish(words, fed)
                self._has_function |= len(found) > 1 and found[0] == "("
                depth += found.count("(") - found.count(")")
                if found in ("|", "|&"):
                    fed += self._since(start)
                elif words and depth + self._groups <= fed_level:  # all commands of a group share its stdin
                    fed = ""
                words = []
                if found == "\n":
                    self._read_documents()
                if substitution and depth < 0:
                    return
            self._take(_BLANKS)
        self._finish(words, fed)
        self._unsure |= substitution

    def _is_whole_command(self, before: list[str]) -> bool:
        """Report whether the next word is a place, and the only word of its command besides wrappers."""
        only_wrappers = program_at(before) == len(before) and not any(word.startswith("-") for word in before)
        return only_wrappers and not self._has_lists and bool(_STANDS_ALONE.match(self._rest))

    def _notice(self, word: str, substitution: bool) -> None:
        if (found := _ASSIGNMENT.match(word)) and self._rest.startswith("("):
            self._variables.assign(found[1], self._variables.result(self._rest.partition(")")[0]))
            self._has_lists = True
        self._has_lists |= word == "case"
        self._unsure |= substitution and word == "case"  # its patterns have parentheses that are not balanced
        self._has_function |= word == "function"
        self._groups += (word == "{") - (word == "}")

    def _finish(self, words: list[str], fed: str) -> None:
        """Look at a simple command, whose quotes have been removed."""
        stdin = self._stdin + fed + self._variables.held(fed)
        self._command(words, stdin)
        self._note_assignments(words, stdin)
        name, args = without_wrappers(words)
        if name == "set" and args:
            self._own_arguments |= "--" in args or not args[0].startswith(("-", "+"))
        elif name in ("shift", "getopts") or name == "for" and args and "in" not in args:
            self._note_variables("$1")

    def _note_assignments(self, words: list[str], stdin: str) -> None:
        """Note the variables to which a simple command may give a value."""
        for word in words:
            if found := _ASSIGNMENT.match(word):
                self._variables.assign(found[1], word)
        name, args = without_wrappers(words)
        if name == "for" and args:
            self._variables.assign(args[0], *args)
        elif name in ("read", "mapfile", "readarray"):
            for arg in args:
                self._variables.assign(arg, stdin, self._rest)  # the input of a loop may follow its end
        elif name == "set" or self._has_function:
            self._variables.assign("1", *args)

    def _note_variables(self, expansion: str) -> None:
        """Notice whether an expansion reads the arguments of the script, and not those of a function."""
        in_function = self._has_function and self._groups > 0
        if not in_function and not self._own_arguments and _ARGUMENT.search(expansion):
            self._reads_arguments = True

    def _word(self, of_echo: bool = False) -> str:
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
                self._limit_unquoted(part, text, of_echo)
            text += part
        return text

    def _limit_unquoted(self, place: str, before: str, of_echo: bool) -> None:
        self._limit(place, _IN_ECHO if of_echo else _UNQUOTED)
        before = re.sub(PLACE.pattern + r"+\Z", "", before)  # those values may be empty
        if not before:
            self._limit(place, _BEGINS_WORD)
        if before.endswith(("=", ":")):
            self._limit(place, _BEGINS_PATH)
        if (of_echo or not before) and self._rest.startswith(("<", ">")):  # as in echo 2>file
            self._limit(place, r"(?:^| )[0-9]+\Z")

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
        else:
            return self._variable()
        return self._variables.result(opening + self._since(start))

    def _variable(self) -> str:
        name = self._take(r"(?a)[A-Za-z_]\w*|[0-9@*#?$!-]")
        self._note_variables("$" + name)
        if not name:  # a value would be the name
            self._limit(self._rest[:1], OPERAND)
            return "$"
        if name >= "A":  # a value could make the name longer
            self._limit(self._rest[:1], _AFTER_VARIABLE)
        return self._variables.result("$" + name)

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

    def _announce_document(self, strip_tabs: bool) -> str:
        """Read the word that ends a here-document, and look ahead for its text."""
        self._take(_BLANKS)
        start = self._rest
        end = self._word()
        spelling = self._since(start)
        self._unsure |= not end or bool(re.search("[$`]|" + PLACE.pattern, spelling))
        self._documents.append(_Document(end, bool(re.search(r"""['"\\]""", spelling)), strip_tabs))
        rest, self._rest = self._rest, self._rest.partition("\n")[2]
        texts = [self._document_text(document) for document in self._documents]
        self._rest = rest
        return texts[-1]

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
