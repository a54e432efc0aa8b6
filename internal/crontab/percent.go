package crontab

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"ecs/internal/lazy"
)

var (
	// escapedFormat matches the beginning of a format such as \%F, \%-d or \%{http_code}. It does not match the percent
	// signs that SQL and TeX escape at the end of a word.
	escapedFormat = lazy.Regexp(`^\\%[-_^:.]?[[:alnum:]{(]`)
	shellName     = lazy.Regexp(`^(a|ba|da|k|mk|z)?sh$`)
	scriptFlag    = lazy.Regexp(`^-[a-z]*c[a-z]*$`)
	// beforeScript and beforeInput match the end of a script's text if a shell gets the next word or here-document as its
	// own script.
	beforeScript = lazy.Regexp(`(^|[\s/;&|(\x60])(a|ba|da|k|mk|z)?sh( +-[a-z]+)* +-[a-z]*c[a-z]* +$`)
	beforeInput  = lazy.Regexp(`(^|[\s/;&|(\x60])(a|ba|da|k|mk|z)?sh( +-[a-z]+)* *$`)
	quotedWord   = lazy.Regexp(`^(?s:'[^']*'|"(\\.|[^"\\])*")`)
	// hereOperator matches the operator of a here-document. Its groups are the dash and the delimiter.
	hereOperator = lazy.Regexp(`^<<(-?)[ \t]*((?:'[^']*'|"[^"]*"|[^\s;&|<>()'"])+)`)
)

// These are the kinds of text in which a format can stand.
const (
	plainWord    = 'w' // no shell reads it
	script       = ' '
	hereDocument = '<'
)

// CheckPercents refuses a command and its variables if they have a format with the \% of a crontab. cron removes that
// backslash, whereas here the program would get it.
func CheckPercents(command, env []string) error {
	for i, word := range slices.Concat(command, env) {
		kind := byte(plainWord)
		if i > 0 && i < len(command) && scriptFlag().MatchString(command[i-1]) && slices.ContainsFunc(command[:i], isShell) {
			kind = script
		}
		if wrong := keptFormat(word, kind); wrong != "" {
			return fmt.Errorf(`in %.80s, the backslash would be passed on, and only a crontab needs it: write %.80s `+
				`(a shell's script can write "\\%%" for a backslash that is meant)`, wrong, strings.ReplaceAll(wrong, `\%`, "%"))
		}
	}
	return nil
}

func isShell(word string) bool { return shellName().MatchString(path.Base(word)) }

// keptFormat returns the first escaped format whose backslash reaches a program, or "". A shell removes the backslash,
// unless it is in quotes or in a here-document.
func keptFormat(text string, kind byte) string {
	open := []byte{kind}   // the quotes and substitutions around the position, innermost last
	var announced []string // the operators of the here-documents that begin on the next line
	for i := 0; i < len(text); i++ {
		c, inner := text[i], open[len(open)-1]
		isQuoted := inner == '\'' || inner == '"' || inner == hereDocument || inner == plainWord
		switch {
		case c == '\\' && isQuoted && escapedFormat().MatchString(text[i:]):
			return formatAt(text, i)
		case inner == plainWord, inner == '\'' && c != '\'':
		case c == '\\':
			i++
		case c == inner && strings.IndexByte("'\"`", c) >= 0, c == ')' && inner == '(':
			open = open[:len(open)-1]
		case c == '`', c == '(' && i > 0 && text[i-1] == '$':
			open = append(open, c)
		case isQuoted:
		case c == '#' && (i == 0 || strings.IndexByte(" \t\n", text[i-1]) >= 0):
			comment, _, _ := strings.Cut(text[i:], "\n")
			i += len(comment) - 1
		case strings.HasPrefix(text[i:], "<<<"):
			i += len("<<")
		case strings.HasPrefix(text[i:], "<<"):
			operator := hereOperator().FindString(text[i:])
			isShift := strings.HasSuffix(string(open), "((")
			if operator != "" && !isShift && !beforeInput().MatchString(lately(text, i)) {
				announced = append(announced, operator)
			}
		case c == '\n':
			for _, operator := range announced {
				body := hereBody(text[i+1:], operator)
				if wrong := keptFormat(body, hereDocument); wrong != "" {
					return wrong
				}
				i += len(body)
			}
			announced = nil
		case c == '\'', c == '"':
			nested, length := nestedScript(text, i)
			if length == 0 {
				open = append(open, c)
			} else if wrong := keptFormat(nested, script); wrong != "" {
				return wrong
			} else {
				i += length - 1
			}
		case c == '(':
			open = append(open, c)
		}
	}
	return ""
}

// formatAt returns the word around a position, without quotes.
func formatAt(text string, at int) string {
	const limits = " \t\n'\"`"
	start := strings.LastIndexAny(text[:at], limits) + 1
	length := strings.IndexAny(text[at:]+" ", limits)
	return text[start : at+length]
}

// lately returns enough of the text before a position to hold the call of a shell. The limit keeps the check linear.
func lately(text string, at int) string { return text[max(0, at-64):at] }

// hereBody returns the here-document of an operator at the beginning of a text, with the line that ends it.
func hereBody(text, operator string) string {
	parts := hereOperator().FindStringSubmatch(operator)
	delimiter := strings.NewReplacer(`'`, "", `"`, "", `\`, "").Replace(parts[2])
	length := 0
	for line := range strings.Lines(text) {
		length += len(line)
		if parts[1] == "-" {
			line = strings.TrimLeft(line, "\t")
		}
		if strings.TrimSuffix(line, "\n") == delimiter {
			break
		}
	}
	return text[:length]
}

// nestedScript returns the script of another shell if it stands in the quotes at a position, and its length with the
// quotes. Otherwise that length is 0.
func nestedScript(text string, at int) (nested string, length int) {
	if !beforeScript().MatchString(lately(text, at)) {
		return "", 0
	}
	quoted := quotedWord().FindString(text[at:])
	if quoted == "" {
		return "", 0
	}
	nested = quoted[1 : len(quoted)-1]
	if quoted[0] == '\'' {
		return nested, len(quoted)
	}
	if strings.Count(nested, "(") > strings.Count(nested, ")") {
		return "", 0 // the second quote may belong to a substitution
	}
	return strings.NewReplacer(`\"`, `"`, `\$`, `$`, "\\`", "`").Replace(nested), len(quoted)
}
