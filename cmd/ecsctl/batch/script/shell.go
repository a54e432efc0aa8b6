package script

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"ecs/internal/lazy"
)

// These are the rules for the places of a shell's script.
const (
	// The question mark of a URL is harmless, because no file has a name that it could match.
	special  rule = `[\t\n;&|()<>'"\\$\x60{}*\[]|[=:]~|^(?:[^:?]|:[^/?]|:/[^/?])*:?/?\?`
	unquoted rule = special + `| `
	// echo joins its arguments with single spaces again, unless one of them becomes a flag, a comment or a pattern.
	inEcho         rule = special + `|^ | $| [ #~]| .*\?|^-.* `
	beginsWord     rule = `^[#~]`
	beginsPath     rule = `^~`
	beforeRedirect rule = `(?:^| )\d+$`
	afterVariable  rule = `^\w`
	singleQuoted   rule = `'`
	dollarQuoted   rule = `['\\]`
	doubleQuoted   rule = `["\x60]|\$(?:[^ ]|$)|\\(?:[$\x60"\\\n]|$)`
	inDocument     rule = `\x60|\$(?:[^ ]|$)|\\(?:[$\x60\\\n]|$)`
	inBackticks    rule = `[\x60\\]`
	inComment      rule = `\n`
	indented       rule = `(?m)^\t`
)

var (
	operator     = lazy.Regexp(`^(?:<<<|<<-?|<\(|\d*[<>][<>&|]?|\|\||\|&?|\([ \t]*\)|\(\(|[\n;&()])`)
	blanks       = lazy.Regexp(`^(?:[ \t]|\\\n)*`)
	comment      = lazy.Regexp(`^#[^\n]*`)
	variable     = lazy.Regexp(`^(?:[A-Za-z_]\w*|[0-9@*#?$!-])`)
	argument     = lazy.Regexp(`\$(?:\{#?)?[1-9@*]|\$\{?#(?:\W|$)`)
	endsAName    = lazy.Regexp(`\$[A-Za-z_]\w*[\x{100000}-\x{10FFFF}]`)
	standsAlone  = lazy.Regexp(`^[\x{100000}-\x{10FFFF}](?:[ \t]*(?:$|[\n;&|)<>])|[ \t]+(?:#|\d+[<>]))`)
	backticked   = lazy.Regexp(`(?s)^(?:[^\x60\\]|\\.)*`)
	backtickPair = lazy.Regexp(`\\([\x60\\$])`)
)

// reader reads the script of a POSIX shell or of bash, as far as it decides what is quoted.
type reader struct {
	*Command
	program program
	rest    string
	stdin   string // has the places whose values may arrive there

	documents []document // those whose text begins after this line
	unsure    bool       // a value may be read in another way than its place suggests

	readsArguments bool // the script reads $1 or the like
	ownArguments   bool // it has replaced its arguments with `set`
	hasFunction    bool
	hasLists       bool // it has the patterns of a case or an array, which look like commands
	groups         int  // how many { are open
}

// document is a here-document.
type document struct {
	end               string
	quoted, stripTabs bool
}

// readShell reads a script, and reports whether that reads its arguments.
func (c *Command) readShell(script, stdin string, p program) bool {
	r := &reader{Command: c, program: p, rest: script, stdin: stdin}
	r.commands(false)
	if r.unsure {
		c.distrust(script, p)
	}
	return r.readsArguments
}

func (r *reader) limit(text string, to rule) { r.restrict(text, to, r.program) }

// take removes what a pattern matches at the beginning of the rest.
func (r *reader) take(pattern func() *regexp.Regexp) string {
	found := pattern().FindString(r.rest)
	r.rest = r.rest[len(found):]
	return found
}

func (r *reader) skip(prefix string) (found bool) {
	r.rest, found = strings.CutPrefix(r.rest, prefix)
	return found
}

// next removes one character.
func (r *reader) next() string {
	_, size := utf8.DecodeRuneInString(r.rest)
	found := r.rest[:size]
	r.rest = r.rest[size:]
	return found
}

// since returns what was read since the rest was an earlier one.
func (r *reader) since(earlier string) string { return earlier[:len(earlier)-len(r.rest)] }

// until returns the text before the closing character that matches the depth, and removes both.
func (r *reader) until(opening, closing string, depth int) string {
	from := r.rest
	for r.rest != "" {
		switch r.next() {
		case closing:
			depth--
		case opening:
			depth++
		}
		if depth == 0 {
			return from[:len(from)-len(r.rest)-len(closing)]
		}
	}
	r.unsure = true
	return from
}

// inside reads a part of the script that has been cut out.
func (r *reader) inside(text string, read func()) {
	rest, documents := r.rest, r.documents
	r.rest, r.documents = text, nil
	read()
	r.rest, r.documents = rest, documents
}

// commands reads up to the end of the script, or of a $(...).
func (r *reader) commands(substitution bool) {
	var words []string
	var fed string // the parts of the script that may make the stdin of the command
	start, depth, fedLevel := r.rest, 0, 0
	for r.take(blanks); r.rest != ""; r.take(blanks) {
		r.limit(r.take(comment), inComment)
		if fed == "" {
			fedLevel = depth + r.groups
		}
		from := r.rest
		switch found := r.take(operator); {
		case found == "" && r.isWholeCommand(words): // the input is a list of commands
			words = append(words, r.next())
		case found == "":
			name, _ := withoutWrappers(words)
			word := r.word(name == "echo")
			words = append(words, word)
			r.notice(word, substitution)
		case found == "((":
			r.arithmetic()
		case found == "<<" || found == "<<-":
			fed += r.announceDocument(found == "<<-")
		case found == "<(": // a program reads this pipe as it would read stdin
			r.commands(true)
			words, fed = append(words, "/dev/stdin"), fed+r.since(from)
		case strings.ContainsAny(found, "<>"):
			r.take(blanks)
			if word := r.word(false); found == "<<<" {
				fed += word
			}
		default:
			r.finish(words, fed)
			r.hasFunction = r.hasFunction || len(found) > 1 && found[0] == '('
			depth += strings.Count(found, "(") - strings.Count(found, ")")
			if found == "|" || found == "|&" {
				fed += r.since(start)
			} else if words != nil && depth+r.groups <= fedLevel { // all commands of a group share its stdin
				fed = ""
			}
			words = nil
			if found == "\n" {
				r.readDocuments()
			}
			if substitution && depth < 0 {
				return
			}
		}
	}
	r.finish(words, fed)
	r.unsure = r.unsure || substitution
}

// isWholeCommand reports whether the next word is a place, and the only word of its command besides wrappers.
func (r *reader) isWholeCommand(before []string) bool {
	hasFlag := slices.ContainsFunc(before, func(word string) bool { return strings.HasPrefix(word, "-") })
	return standsAlone().MatchString(r.rest) && programAt(before) == len(before) && !hasFlag && !r.hasLists
}

// notice looks for the reserved words that matter.
func (r *reader) notice(word string, substitution bool) {
	if found := assignment().FindStringSubmatch(word); found != nil && strings.HasPrefix(r.rest, "(") {
		elements, _, _ := strings.Cut(r.rest, ")")
		r.assign(found[1], r.result(elements))
		r.hasLists = true
	}
	switch word {
	case "case": // its patterns have parentheses that are not balanced
		r.hasLists = true
		r.unsure = r.unsure || substitution
	case "function":
		r.hasFunction = true
	case "{":
		r.groups++
	case "}":
		r.groups--
	}
}

// finish looks at a simple command, whose quotes have been removed.
func (r *reader) finish(words []string, fed string) {
	stdin := r.stdin + fed + r.held(fed)
	r.command(words, stdin)
	r.noteAssignments(words, stdin)
	switch name, args := withoutWrappers(words); {
	case name == "set" && len(args) > 0:
		r.ownArguments = r.ownArguments || slices.Contains(args, "--") || strings.IndexAny(args[0], "-+") != 0
	case name == "shift", name == "getopts", name == "for" && !slices.Contains(args, "in") && len(args) > 0:
		r.noteVariables("$1")
	}
}

// noteVariables notices whether an expansion reads the arguments of the script, and not those of a function.
func (r *reader) noteVariables(expansion string) {
	inFunction := r.hasFunction && r.groups > 0
	r.readsArguments = r.readsArguments || !inFunction && !r.ownArguments && argument().MatchString(expansion)
}

// word reads a word, and returns it without its quotes.
func (r *reader) word(ofEcho bool) string {
	var text strings.Builder
	for r.rest != "" && !strings.ContainsAny(r.rest[:1], " \t\n;&|()<>") {
		part := r.next()
		switch {
		case part == `\`:
			part = strings.TrimPrefix(r.next(), "\n")
			r.limit(part, plain)
		case part == `'`:
			part = r.until("", `'`, 1)
			r.limit(part, singleQuoted)
		case part == `"`:
			part = r.quoted(`"`, doubleQuoted)
		case part == "$" && strings.HasPrefix(r.rest, `'`):
			r.next()
			part = r.until("", `'`, 1)
			r.limit(part, dollarQuoted)
			r.unsure = r.unsure || strings.HasSuffix(part, `\`) // the shells disagree on whether it has ended
		case part == "$" || part == "`":
			part = r.expansion(part)
		case isValue(part):
			r.limitUnquoted(part, text.String(), ofEcho)
		}
		text.WriteString(part)
	}
	return text.String()
}

// limitUnquoted applies the rules for an unquoted place that follows a text in its word.
func (r *reader) limitUnquoted(place, before string, ofEcho bool) {
	if ofEcho {
		r.limit(place, inEcho)
	} else {
		r.limit(place, unquoted)
	}
	before = strings.TrimRightFunc(before, isPlace) // those values may be empty
	if before == "" {
		r.limit(place, beginsWord)
	}
	if strings.HasSuffix(before, "=") || strings.HasSuffix(before, ":") {
		r.limit(place, beginsPath)
	}
	if (before == "" || ofEcho) && strings.IndexAny(r.rest, "<>") == 0 { // as in echo 2>file
		r.limit(place, beforeRedirect)
	}
}

// quoted reads text in which only expansions and backslashes count. An empty end stands for the end of the text.
func (r *reader) quoted(end string, limit rule) string {
	var text strings.Builder
	for part := r.next(); part != end; part = r.next() {
		switch part {
		case "":
			r.unsure = true
			return text.String()
		case `\`:
			part = r.next()
			r.limit(part, plain)
			if !strings.ContainsAny(part, "$`\"\\") {
				part = `\` + part
			}
		case "$", "`":
			part = r.expansion(part)
		default:
			r.limit(part, limit)
		}
		text.WriteString(part)
	}
	return text.String()
}

// expansion reads what follows a $ or a backtick, and returns what stands for its result.
func (r *reader) expansion(opening string) string {
	from := r.rest
	switch {
	case opening == "`":
		r.backticks()
	case r.skip("(("):
		r.arithmetic()
		return "0"
	case r.skip("("):
		r.commands(true)
	case r.skip("["):
		r.limit(r.until("[", "]", 1), operand)
		return "0"
	case r.skip("{"):
		text := r.until("{", "}", 1)
		r.limit(text, plain)
		r.noteVariables("${" + text + "}")
		r.unsure = r.unsure || strings.Count(text, `"`)%2 == 1 || strings.Count(text, `'`)%2 == 1
	default:
		return r.variable()
	}
	return r.result(opening + r.since(from))
}

func (r *reader) variable() string {
	name := r.take(variable)
	r.noteVariables("$" + name)
	following, _ := utf8.DecodeRuneInString(r.rest)
	switch {
	case name == "": // a value would be the name
		r.limit(string(following), operand)
		return "$"
	case name[0] >= 'A': // a value could make the name longer
		r.limit(string(following), afterVariable)
	}
	return r.result("$" + name)
}

func (r *reader) arithmetic() {
	text := r.until("(", ")", 2)
	r.limit(text, operand)
	r.noteVariables(text)
}

func (r *reader) backticks() {
	text := r.take(backticked)
	closed := r.skip("`")
	r.unsure = r.unsure || !closed || strings.Contains(text, `\"`) // its meaning depends on the quotes around
	r.limit(text, inBackticks)
	r.inside(backtickPair().ReplaceAllString(text, "$1"), func() { r.commands(false) })
}

// announceDocument reads the word that ends a here-document, and looks ahead for its text.
func (r *reader) announceDocument(stripTabs bool) (text string) {
	r.take(blanks)
	from := r.rest
	end := r.word(false)
	spelling := r.since(from)
	r.unsure = r.unsure || end == "" || strings.ContainsFunc(spelling, isPlace) || strings.ContainsAny(spelling, "$`")
	r.documents = append(r.documents, document{end, strings.ContainsAny(spelling, `'"\`), stripTabs})
	_, following, _ := strings.Cut(r.rest, "\n")
	documents := r.documents
	r.inside(following, func() {
		for _, d := range documents {
			text = r.documentText(d)
		}
	})
	return text
}

func (r *reader) readDocuments() {
	documents := r.documents
	r.documents = nil
	for _, d := range documents {
		text := r.documentText(d)
		// A value could end the document, also together with the text beside it.
		r.limit(text, rule(`(?m)^\t*`+regexp.QuoteMeta(d.end)+`$`))
		if d.mayBeCompleted(text) {
			r.limit(text, plain)
		}
		if d.stripTabs {
			r.limit(text, indented)
		}
		if !d.quoted {
			r.inside(text, func() { r.quoted("", inDocument) })
		}
	}
}

func (r *reader) documentText(d document) string {
	var text strings.Builder
	for r.rest != "" {
		var line string
		line, r.rest, _ = strings.Cut(r.rest, "\n")
		if line == d.end || d.stripTabs && strings.TrimLeft(line, "\t") == d.end {
			break
		}
		text.WriteString(line + "\n")
	}
	return text.String()
}

// mayBeCompleted reports whether a line of the text has a place, and besides it only places and parts of the end.
func (d document) mayBeCompleted(text string) bool {
	for line := range strings.Lines(text) {
		line = strings.Trim(line, "\t\n")
		fixed := strings.TrimFunc(line, isPlace)
		if fixed != line && !isValue(line) && strings.Contains(d.end, fixed) {
			return true
		}
	}
	return false
}
