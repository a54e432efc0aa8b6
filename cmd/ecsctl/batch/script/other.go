package script

import (
	"regexp"
	"strings"

	"ecs/internal/lazy"
)

// stringOrComment matches these in the usual syntax of programming languages.
const stringOrComment = `(?s)#[^\n]*|\x60[^\x60]*\x60|(?:\b[rR]?[fF][rR]?)?` +
	`(?:""".*?"""|'''.*?'''|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')`

var (
	// runsStrings matches the usual ways to run a string as a command or as code.
	runsStrings = lazy.Regexp(`\b(?:system|popen|exec|execSync|shell_exec|passthru|getoutput|getstatusoutput|os\.execute|qx|eval)\b|` +
		`\bshell\s*[=:]\s*[Tt]rue|\|\s*getline`)
	// opensExpression matches where code may begin inside a string that interpolates.
	opensExpression = lazy.Regexp(`\{|\$\(`)
)

// readOther reads code that is not for a POSIX shell. It knows only strings, and takes all else for an expression.
func (c *Command) readOther(code string, p program) {
	literal := regexp.MustCompile(stringOrComment)
	if p.slashes {
		literal = regexp.MustCompile(stringOrComment + `|//[^\n]*`)
	}
	outside := literal.ReplaceAllString(code, "")
	if !p.isQuery && runsStrings().MatchString(outside) {
		c.restrict(code, plain, p)
	}
	if strings.ContainsAny(outside, `"'`) { // the strings are not where they seem to be
		c.restrict(code, operand, p)
		return
	}
	if p.language == sqlite && strings.HasPrefix(code, ".") { // a command such as .import takes paths
		c.restrict(outside, plain, p)
	} else {
		c.restrict(outside, operand, p)
	}
	for _, text := range literal.FindAllString(code, -1) {
		if strings.ContainsFunc(text, isPlace) {
			c.restrict(text, p.ruleIn(text), p)
		}
	}
}

// ruleIn returns the rule for the places in a string or a comment.
func (l *language) ruleIn(text string) rule {
	quote, special := text[len(text)-1:], ""
	if l == sqlite && text[0] == '\'' { // it has no escapes
		return singleQuoted
	}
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
	return rule(`[\\\r\n` + quote + regexp.QuoteMeta(special) + `]`)
}
