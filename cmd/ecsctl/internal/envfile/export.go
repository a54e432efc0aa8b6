package envfile

import (
	"errors"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/lazy"
	"ecs/internal/task"
)

var (
	shellName = lazy.Regexp(`^[A-Za-z_][A-Za-z0-9_]*`)
	// braced matches what follows the $ of ${NAME}, ${NAME-default} and ${NAME:-default}.
	braced = lazy.Regexp(`^\{([A-Za-z_][A-Za-z0-9_]*)(?:(:?-)([^}$'"\\~\x60\n]*))?\}`)

	errExportName = errors.New("want export NAME=value, with a name of letters, digits and _ and no spaces around the =; put a value with spaces in quotes")
	errOpenQuote  = errors.New("a quote is not closed")
	errShellOnly  = errors.New("only a shell can evaluate this line, because it has a command, an operator or an expansion other than $NAME, ${NAME} and ${NAME:-default}: " +
		"put the value in single quotes if it is meant literally, or load the file in your shell and pass the variable with -e NAME")
)

// export reads the arguments of the shell's command export, with quotes, escapes, comments
// and references to variables. It refuses what it would read differently from a shell.
type export struct {
	text     string // what has not been read yet
	lookup   cli.Vars
	value    strings.Builder
	warnings *warnings
}

// read returns the variables up to the end of the command, which may span lines.
func (x *export) read() (vars []string, err error) {
	for {
		x.text = strings.TrimLeft(x.text, " \t")
		if x.skip("\\\n") {
			continue
		}
		if ended, err := x.end(); ended {
			return vars, err
		}
		name := shellName().FindString(x.text)
		x.text = x.text[len(name):]
		switch {
		case name != "" && x.skip("="):
			value, err := x.word()
			if err != nil {
				return nil, err
			}
			vars = append(vars, name+"="+value)
		case name != "" && x.before(wordEnds):
			vars = append(vars, x.warnings.withValue(name, x.lookup)...)
		default:
			return nil, errExportName
		}
	}
}

const wordEnds = " \t\n;"

// skip reads prefix if it comes next.
func (x *export) skip(prefix string) (found bool) {
	x.text, found = strings.CutPrefix(x.text, prefix)
	return found
}

// before reports whether one of chars, or the end of the text, comes next.
func (x *export) before(chars string) bool {
	return x.text == "" || strings.Contains(chars, x.text[:1])
}

// end reads the end of the command and of its line, if it comes next.
func (x *export) end() (bool, error) {
	semicolon := x.skip(";")
	x.text = strings.TrimLeft(x.text, " \t")
	if x.before("\n#") {
		_, x.text, _ = strings.Cut(x.text, "\n")
		return true, nil
	}
	if semicolon {
		return true, errShellOnly
	}
	return false, nil
}

// word reads a value.
func (x *export) word() (string, error) {
	x.value.Reset()
	for tilde := true; !x.before(wordEnds); {
		var err error
		colon := x.before(":")
		switch {
		case x.skip("\\\n"):
			continue
		case x.skip("'"):
			var quoted string
			var closed bool
			if quoted, x.text, closed = strings.Cut(x.text, "'"); !closed {
				err = errOpenQuote
			}
			x.value.WriteString(quoted)
		case x.skip(`"`):
			err = x.doubleQuoted()
		case x.before("`|&<>()"), strings.HasPrefix(x.text, "$'"), strings.HasPrefix(x.text, `$"`):
			err = errShellOnly
		case x.skip("$"):
			err = x.reference()
		case tilde && x.skip("~"):
			err = x.home()
		default:
			if len(x.text) > 1 {
				x.skip(`\`)
			}
			x.literal()
		}
		if err != nil {
			return "", err
		}
		tilde = colon
	}
	return x.value.String(), nil
}

// literal adds the next byte to the value.
func (x *export) literal() {
	x.value.WriteByte(x.text[0])
	x.text = x.text[1:]
}

// doubleQuoted reads up to the closing quote.
func (x *export) doubleQuoted() error {
	for !x.skip(`"`) {
		switch {
		case x.text == "":
			return errOpenQuote
		case x.before("`"):
			return errShellOnly
		case x.skip("\\\n"):
		case x.skip("$"):
			if err := x.reference(); err != nil {
				return err
			}
		default:
			if len(x.text) > 1 && strings.Contains("$`\"\\", x.text[1:2]) {
				x.skip(`\`)
			}
			x.literal()
		}
	}
	return nil
}

// reference reads what follows a $.
func (x *export) reference() error {
	value := "$"
	if name := shellName().FindString(x.text); name != "" {
		x.skip(name)
		value = x.valueOf(name)
	} else if m := braced().FindStringSubmatch(x.text); m != nil && m[2] == "" {
		x.skip(m[0])
		value = x.valueOf(m[1])
	} else if m != nil {
		x.skip(m[0])
		var set bool
		if value, set = x.lookup(m[1]); !set || value == "" && m[2] == ":-" {
			value = m[3]
		}
	} else if x.text != "" && x.before("{([0123456789@*#?$!-") {
		return errShellOnly
	}
	if strings.HasPrefix(x.text, "\\\n") && shellName().MatchString(x.text[2:]) { // a shell would continue the name on the next line
		return errShellOnly
	}
	if x.value.WriteString(value); x.value.Len() > task.MaxArgBytes { // each line can double the value's size
		return errors.New("the value is larger than a variable may be")
	}
	return nil
}

// valueOf returns the value for a reference without a default.
func (x *export) valueOf(name string) string {
	value, set := x.lookup(name)
	if !set {
		x.warnings.add(shown(name) + " is not set, so the reference to it is empty: export it, or use single quotes if the $ is meant literally")
	}
	return value
}

// home reads what follows a ~ at the start of a path.
func (x *export) home() error {
	home, set := x.lookup("HOME")
	if !set || !x.before(wordEnds+"/:") {
		return errShellOnly
	}
	x.value.WriteString(home)
	return nil
}
