// Package script finds the places of a command at which a line or cell becomes a part of a program's code, and says
// which values the program would interpret there. proto/python/ecs/_scripts.py has the same rules.
//
// It guards against accidents, and does not follow a value through files or through programs that it does not know.
package script

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
)

// While a command is read, a character for private use stands in each place, so that it survives the removal of quotes.
const (
	firstPlace = '\U00100000'
	// expanded stands for the result of a shell's expansion that may contain a value.
	expanded = '\U0010FFFD'
)

// A rule matches what a value must not have at a place.
type rule = func() *regexp.Regexp

var (
	// plain leaves what no shell interprets anywhere. It is the rule for all places whose surroundings are unclear.
	plain = lazy.Regexp(`[^\w./:,+@%=\x{80}-\x{10FFFF}-]`)
	// operand leaves the names and numbers of an expression.
	operand = lazy.Regexp(`[^\w.\x{80}-\x{10FFFF}-]`)
)

// Command is what Inspect has found out about a command.
type Command struct {
	// Lost is set if a value follows the script of a shell, and so becomes a $0 that the script does not read.
	Lost *Lost

	names        []string // the column of each place, or "" for the line
	restrictions []restriction
}

// Lost describes a shell whose script does not get a value.
type Lost struct {
	Shell    string
	Column   string // or "" for the line
	Expected bool   // the script reads $1 or the like
}

type restriction struct {
	place   int
	rule    rule
	program program
}

// program is an interpreter under the name that the command has for it.
type program struct {
	name string
	*language
}

// Inspect reads a whole command, including its entrypoint.
func Inspect(command []pattern.Pattern) *Command {
	c := new(Command)
	var words []string
	for _, word := range command {
		words = append(words, word.Join(withoutMarks, c.mark))
	}
	// The client can't see the entrypoint of an image, but a flag -c before several words suggests a shell.
	if len(words) > 1 && words[0] == "-c" && strings.Contains(words[1], " ") {
		words = slices.Insert(words, 0, "sh")
	}
	c.command(words, true)
	return c
}

func withoutMarks(text string) string {
	return strings.Map(func(r rune) rune { return min(r, firstPlace-1) }, text)
}

func (c *Command) mark(name string) string {
	c.names = append(c.names, name)
	return string(firstPlace + rune(len(c.names)-1))
}

func isPlace(r rune) bool { return r >= firstPlace && r != expanded }

// isValue reports whether a text is one place and nothing else.
func isValue(text string) bool {
	runes := []rune(strings.TrimSpace(text))
	return len(runes) == 1 && isPlace(runes[0])
}

// restrict applies a rule to all places in a text.
func (c *Command) restrict(text string, r rule, p program) {
	for _, mark := range text {
		if isPlace(mark) {
			c.restrictions = append(c.restrictions, restriction{int(mark - firstPlace), r, p})
		}
	}
}

// command reads the words of a command. It reports whether the result of an expansion becomes code.
func (c *Command) command(words []string, outermost bool) (runsExpansion bool) {
	if name, args := withoutWrappers(words); slices.Contains(joinsWords, name) {
		if outermost { // the input may be a list of commands
			args = slices.DeleteFunc(slices.Clone(args), isValue)
		}
		code := strings.Join(args, " ")
		c.readShell(code, program{"sh", shell})
		return strings.ContainsRune(code, expanded)
	}
	for i, word := range words { // any program, such as env or timeout, may come first
		p := programOf(word)
		if p.language == nil {
			continue
		}
		codes, args := p.split(words[i+1:])
		for _, code := range codes {
			c.code(code, args, p)
		}
		if codes != nil { // the rest are its arguments
			return strings.ContainsRune(strings.Join(codes, ""), expanded)
		}
	}
	return false
}

// code reads the code of a program, which has the given arguments.
func (c *Command) code(code string, args []string, p program) {
	if isValue(code) { // the input is a list of scripts
		return
	}
	if !p.isShell {
		c.readOther(code, p)
		return
	}
	expected := c.readShell(code, p)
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
		name := c.names[r.place]
		value := v.Of(name)
		if !r.rule().MatchString(value) {
			continue
		}
		place, otherwise := placeholder, "choose another --placeholder"
		if name != "" {
			place, otherwise = "{"+name+"}", "write {{"+name+"}}"
		}
		return fmt.Errorf("%s would interpret %q as code, because %s stands inside its script\n"+
			"pass the value as data: %[1]s %[4]s\n(if %[3]s is meant for the program, %[5]s)",
			r.program.name, cli.Shorten(value, 200), place, fmt.Sprintf(r.program.safe, place), otherwise)
	}
	return nil
}
