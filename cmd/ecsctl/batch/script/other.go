package script

import (
	"regexp"
	"strings"

	"ecs/internal/lazy"
)

var (
	// literal matches a string or a comment in the usual syntax of programming languages.
	literal = lazy.Regexp(`(?s)(?:#|//)[^\n]*|\x60[^\x60]*\x60|(?:\b[rR]?[fF][rR]?)?` +
		`(?:""".*?"""|'''.*?'''|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')`)
	// opensExpression matches where code may begin inside a string that interpolates.
	opensExpression = lazy.Regexp(`\{|\$\(`)
)

// readOther reads code that is not for a POSIX shell. It knows only strings, and takes all else for an expression.
func (c *Command) readOther(code string, p program) {
	outside := literal().ReplaceAllString(code, "")
	if strings.ContainsAny(outside, `"'`) { // the strings are not where they seem to be
		c.restrict(code, operand, p)
		return
	}
	c.restrict(outside, operand, p)
	for _, text := range literal().FindAllString(code, -1) {
		if strings.ContainsFunc(text, isPlace) {
			c.restrict(text, p.ruleIn(text), p)
		}
	}
}

// ruleIn returns the rule for the places in a match of literal.
func (l *language) ruleIn(text string) rule {
	quote, special := text[len(text)-1:], ""
	switch text[0] {
	case '#', '/', '`':
		return plain
	case '"':
		special = l.special
	case '\'':
	default: // an f-string of Python
		special = "{}"
	}
	before := text[:strings.LastIndexFunc(text, isPlace)]
	if special != "" && opensExpression().MatchString(before) || strings.Contains(before, `\(`) {
		return operand
	}
	return lazy.Regexp(`[\\\r\n` + quote + regexp.QuoteMeta(special) + `]`)
}
