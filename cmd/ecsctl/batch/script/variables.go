package script

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

// unknown ends the result of an expansion. Before it stand the places whose values the result may have, so that these
// get the rules of any code that the result becomes a part of.
const unknown = "\uFFFD"

var (
	assignment = lazy.Regexp(`^(\w+)\+?=`)
	reference  = lazy.Regexp(`\$\{?([A-Za-z_]\w*|[0-9@*])`)
	replaces   = lazy.Regexp(`^(?:-[0rt]*[Ii]|--replace=?)(.*)`)
)

// places returns each place of a text once.
func places(text string) string {
	marks := slices.DeleteFunc([]rune(text), func(r rune) bool { return !isPlace(r) })
	slices.Sort(marks)
	return string(slices.Compact(marks))
}

// assign notes that a variable may hold the values in some texts. The name 1 stands for all arguments.
func (c *Command) assign(name string, texts ...string) {
	c.variables[name] = places(c.variables[name] + strings.Join(texts, ""))
}

// held returns the places of the variables that a part of a script reads.
func (c *Command) held(source string) (marks string) {
	for _, found := range reference().FindAllStringSubmatch(source, -1) {
		name := found[1]
		if name < "A" {
			name = "1"
		}
		marks += c.variables[name]
	}
	return marks
}

// result returns what stands for the result of an expansion.
func (c *Command) result(source string) string { return places(source+c.held(source)) + unknown }

// noteAssignments notes the variables to which a simple command may give a value.
func (r *reader) noteAssignments(words []string, stdin string) {
	for _, word := range words {
		if found := assignment().FindStringSubmatch(word); found != nil {
			r.assign(found[1], word)
		}
	}
	switch name, args := withoutWrappers(words); {
	case name == "for" && len(args) > 0:
		r.assign(args[0], args...)
	case name == "read" || name == "mapfile" || name == "readarray":
		for _, arg := range args {
			r.assign(arg, stdin, r.rest) // the input of a loop may follow its end
		}
	case name == "set" || r.hasFunction:
		r.assign("1", args...)
	}
}

// afterXargs returns the command that xargs -I makes with its input. It returns other commands as they are.
func afterXargs(words []string, stdin string) []string {
	start := programAt(words)
	at := slices.IndexFunc(words[:start], func(word string) bool { return path.Base(word) == "xargs" })
	for i := at + 1; at >= 0 && i < start && start < len(words); i++ {
		found := replaces().FindStringSubmatch(words[i])
		if found == nil {
			continue
		}
		mark := cmp.Or(found[1], "{}")
		if strings.HasSuffix(words[i], "I") && found[1] == "" {
			mark = words[i+1]
		}
		var made []string
		for _, word := range words[start:] {
			made = append(made, strings.ReplaceAll(word, mark, places(stdin)+unknown))
		}
		return made
	}
	return words
}
