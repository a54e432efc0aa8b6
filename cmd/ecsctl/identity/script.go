package identity

import (
	"encoding/json"
	"fmt"
	"strings"

	"al.essio.dev/pkg/shellescape"
	"github.com/spf13/cobra"
)

// script collects commands for a POSIX shell. It has no comments, because an interactive zsh would run them.
type script struct {
	lines []string
}

// add adds a line, in which each %s stands for one word that is quoted if necessary.
func (s *script) add(format string, words ...string) {
	s.addQuoted(command(format, words...))
}

// addQuoted adds a line whose words are quoted already.
func (s *script) addQuoted(line string) {
	s.lines = append(s.lines, line)
}

// step begins a group of commands, and makes the script say what they do.
func (s *script) step(title string) {
	s.add("")
	s.add("echo %s", title)
}

// String returns the commands in a subshell, so that a failure ends them, but not the shell into which they are pasted.
func (s *script) String() string {
	return "(\nset -eu\n" + strings.Join(s.lines, "\n") + "\n)\n"
}

// command is like fmt.Sprintf, but quotes each word for a shell.
func command(format string, words ...string) string {
	var quoted []any
	for _, word := range words {
		quoted = append(quoted, shellescape.Quote(word))
	}
	return fmt.Sprintf(format, quoted...)
}

// ecsctlFor returns the beginning of a command that reaches the same cluster as c. It leaves out the secret, because
// scripts are passed on.
func ecsctlFor(c *cobra.Command) string {
	words := []string{"ecsctl"}
	for _, name := range []string{"context", "endpoint", "ca-cert", "api-key"} {
		if flag := c.Flag(name); flag.Changed {
			words = append(words, "--"+name+"="+flag.Value.String())
		}
	}
	return shellescape.QuoteCommand(words)
}

// object is a JSON object.
type object = map[string]any

func jsonText(document any) string {
	text, _ := json.MarshalIndent(document, "", "  ") // The documents have only strings, lists and objects.
	return string(text)
}
