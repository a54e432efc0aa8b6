// Package script finds the places of a command at which a line or cell becomes a part of a program's code, and says
// which values the program would interpret there. proto/python/ecs/_scripts.py has the same rules.
//
// It guards against accidents, and does not follow a value through files or through programs that it does not know.
package script

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
)

// While a command is read, a character for private use stands in each place, so that it survives the removal of quotes.
const firstPlace = '\U00100000'

// A rule is a regular expression for what a value must not have at a place.
type rule string

const (
	// plain leaves what no shell interprets anywhere. It is the rule for all places whose surroundings are unclear.
	plain rule = `[^\w./:,+@%=\x{80}-\x{10FFFF}-]`
	// operand leaves the names and numbers of an expression.
	operand rule = `[^\w.\x{80}-\x{10FFFF}-]`
)

// acceptPlain lists the common rules that accept whatever plain accepts.
var acceptPlain = []rule{plain, unquoted, inEcho, beginsWord, beginsPath, singleQuoted, doubleQuoted, inDocument}

// isPlain reports whether the rule plain accepts a value. It is much faster than the regular expression.
func isPlain(value string) bool {
	return !strings.ContainsFunc(value, func(r rune) bool {
		return r < 0x80 && !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_./:,+@%=-", r)
	})
}

// Command is what Inspect has found out about a command.
type Command struct {
	// Lost is set if a value follows the script of a shell, and so becomes a $0 that the script does not read.
	Lost *Lost

	names        []string // the column of each place, or "" for the line
	restrictions []restriction
	variables    map[string]string // the places whose values each variable of a shell may hold
}

// Lost describes a shell whose script does not get a value.
type Lost struct {
	Shell    string
	Column   string // or "" for the line
	Expected bool   // the script reads $1 or the like
}

type restriction struct {
	column       string
	rule         *regexp.Regexp
	acceptsPlain bool
	program      program
}

// program is an interpreter under the name that the command has for it.
type program struct {
	name string
	*language
}

// Inspect reads a whole command, including its entrypoint.
func Inspect(command []pattern.Pattern) *Command {
	c := &Command{variables: map[string]string{}}
	var words []string
	for _, word := range command {
		words = append(words, word.Join(withoutMarks, c.mark))
	}
	if suggestsShell(words) { // the client can't see the entrypoint of an image
		words = slices.Insert(words, 0, "sh")
	}
	for range 2 { // a loop or a function may read a variable that is set further down
		c.command(words, "")
	}
	return c
}

// suggestsShell reports whether the arguments of an unknown program are the flag -c and a text of several words.
func suggestsShell(args []string) bool {
	return len(args) > 1 && scriptFlag().MatchString(args[0]) && strings.Contains(args[1], " ")
}

func withoutMarks(text string) string {
	return strings.Map(func(r rune) rune { return min(r, firstPlace-1) }, text)
}

func (c *Command) mark(name string) string {
	c.names = append(c.names, name)
	return string(firstPlace + rune(len(c.names)-1))
}

func isPlace(r rune) bool { return r >= firstPlace }

// isValue reports whether a text is one place and nothing else.
func isValue(text string) bool {
	runes := []rune(strings.TrimSpace(text))
	return len(runes) == 1 && isPlace(runes[0])
}

// restrict applies a rule to all places in a text.
func (c *Command) restrict(text string, r rule, p program) {
	for _, mark := range places(text) {
		column := c.names[mark-firstPlace]
		same := func(other restriction) bool { return other.column == column && other.rule.String() == string(r) }
		if !slices.ContainsFunc(c.restrictions, same) {
			c.restrictions = append(c.restrictions, restriction{column, regexp.MustCompile(string(r)), slices.Contains(acceptPlain, r), p})
		}
	}
}

// distrust restricts the places in a text that becomes code in a way that is not known.
func (c *Command) distrust(text string, p program) {
	c.restrict(text, plain, p)
	c.restrict(strings.Join(endsAName().FindAllString(text, -1), ""), afterVariable, p)
}

// command reads the words of a command. stdin has the places whose values may arrive there.
func (c *Command) command(words []string, stdin string) {
	words = afterXargs(words, stdin)
	start := programAt(words)
	for i, word := range words { // any program, such as conda, may come first
		p, args := programOf(word), words[i+1:]
		if i == start && strings.HasSuffix(word, unknown) && suggestsShell(args) {
			p = program{"sh", shell}
		}
		// Without a flag for code, a name such as jq may as well be a file or a pattern.
		runs := i == start || i > 0 && slices.Contains(beforeCommand, words[i-1])
		if p.language == nil || p.flag == nil && p.language != shell && !runs {
			continue
		}
		codes, rest := p.split(args)
		for _, code := range codes {
			c.code(code, rest, stdin, p)
		}
		if len(codes) == 0 && runs && p.runsStdin(args) {
			c.distrust(stdin, p)
		}
		if len(codes) > 0 && p.language != env { // the rest are its arguments
			return
		}
	}
}

// code reads the code of a program, which has the given arguments.
func (c *Command) code(code string, args []string, stdin string, p program) {
	if isValue(code) { // the input is a list of scripts
		return
	}
	if !p.isShell {
		c.readOther(code, p)
		return
	}
	// A value that is a whole argument was passed as data, so a script that runs it does so on purpose.
	c.assign("1", slices.DeleteFunc(slices.Clone(args), isValue)...)
	expected := c.readShell(code, stdin, p)
	if len(args) == 0 || strings.Contains(code, "$0") || strings.Contains(code, "${0") {
		return
	}
	at := strings.IndexFunc(args[0], isPlace)
	if at >= 0 && (expected || !strings.ContainsFunc(code, isPlace)) {
		mark := []rune(args[0][at:])[0]
		c.Lost = &Lost{Shell: p.name, Column: c.names[mark-firstPlace], Expected: expected}
	}
}

// HasCode reports whether any value becomes a part of code.
func (c *Command) HasCode() bool { return len(c.restrictions) > 0 }

// Check returns an error if a program would interpret one of an item's values. placeholder stands for the line.
func (c *Command) Check(v pattern.Values, placeholder string) error {
	for _, r := range c.restrictions {
		value := v.Of(r.column)
		if !(r.acceptsPlain && isPlain(value)) && r.rule.MatchString(value) {
			return r.refusal(value, placeholder)
		}
	}
	return nil
}

func (r restriction) refusal(value, placeholder string) error {
	p, place, otherwise := r.program, placeholder, "choose another --placeholder"
	if r.column != "" {
		place, otherwise = "{"+r.column+"}", "write {{"+r.column+"}}"
	}
	if p.isShell {
		otherwise += `; if the value is meant as code, use eval "$1" or $(($1))`
	}
	safe := strings.ReplaceAll(cmp.Or(p.instead, p.name+" "+p.safe), "{}", place)
	return fmt.Errorf("%s would interpret %q as code, because %s stands inside its script\n"+
		"pass the value as data: %s\n(if %[3]s is meant for the program, %[5]s)",
		p.name, cli.Shorten(value, 200), place, safe, otherwise)
}
