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
)

// CheckPercents refuses a command and its variables if they have a format with the \% of a crontab. cron removes that
// backslash, whereas here the program would get it.
func CheckPercents(command, env []string) error {
	for i, word := range slices.Concat(command, env) {
		isScript := i > 0 && i < len(command) && scriptFlag().MatchString(command[i-1]) && slices.ContainsFunc(command[:i], isShell)
		at := keptBackslash(word, isScript)
		if at < 0 {
			continue
		}
		start := strings.LastIndexAny(word[:at], " \t\n") + 1
		wrong := word[start:at] + strings.Fields(word[at:])[0]
		return fmt.Errorf(`in %.80s, the backslash would stay, because only a crontab needs it: write %.80s `+
			`(a shell's script can write "\\%%" for a backslash that is meant)`, wrong, strings.ReplaceAll(wrong, `\%`, "%"))
	}
	return nil
}

func isShell(word string) bool { return shellName().MatchString(path.Base(word)) }

// keptBackslash returns the position of the first escaped format whose backslash reaches a program, or -1. A shell
// removes the backslash, unless it is in quotes or in a here-document. The end of that is not looked for.
func keptBackslash(word string, isScript bool) int {
	const hereDocument = '<'
	open := []byte{' '} // the quotes and substitutions around the position, innermost last
	for i := 0; i < len(word); i++ {
		c, inner := word[i], open[len(open)-1]
		isQuoted := inner == '\'' || inner == '"' || inner == hereDocument
		switch {
		case c == '\\' && (isQuoted || !isScript) && escapedFormat().MatchString(word[i:]):
			return i
		case !isScript:
		case inner == '\'' && c != '\'':
		case c == '\\':
			i++
		case c == inner && strings.IndexByte("'\"`", c) >= 0, c == ')' && inner == '(':
			open = open[:len(open)-1]
		case c == '`', c == '(' && i > 0 && word[i-1] == '$':
			open = append(open, c)
		case isQuoted:
		case c == '#' && (i == 0 || strings.IndexByte(" \t\n", word[i-1]) >= 0):
			comment, _, _ := strings.Cut(word[i:], "\n")
			i += len(comment)
		case strings.HasPrefix(word[i:], "<<<"):
			i += len("<<")
		case c == '\'', c == '"', c == '(', strings.HasPrefix(word[i:], "<<"):
			open = append(open, c)
		}
	}
	return -1
}
