package batch

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"al.essio.dev/pkg/shellescape"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/text"
	"ecs/proto/api"
)

// preview is what --dry-run prints for an item. It has none of the variables that all items share, which may be secret.
type preview struct {
	Index     int      `json:"index"`
	Command   []string `json:"command"`
	Env       []string `json:"env,omitempty"`
	SecretEnv []string `json:"secret_env,omitempty"` // only the names
	Files     []string `json:"files,omitempty"`
	Outputs   []string `json:"outputs,omitempty"`
}

// printPreviews prints a line for each item.
func (p *plan) printPreviews(stdout io.Writer, t *api.TaskRequest, how *printing) (err error) {
	out := bufio.NewWriter(stdout)
	asJSON := json.NewEncoder(text.ReadableJSON(out))
	asJSON.SetEscapeHTML(false)
	for i, r := range p.records {
		item := p.item(r)
		v := preview{Index: i, Command: append([]string{}, slices.Concat(t.Entrypoint, t.Command, item.Args)...), Env: item.Env}
		for _, variable := range item.SecretEnv {
			name, _, _ := strings.Cut(variable, "=")
			v.SecretEnv = append(v.SecretEnv, name)
		}
		if p.files != nil {
			for _, flag := range p.files.flags {
				v.Files = append(v.Files, flag.fill(r.Values).String())
			}
		}
		if v.Outputs, err = how.copier.folders.Places(i, r.Values); err != nil {
			return err
		}
		if how.json {
			err = asJSON.Encode(v)
		} else {
			_, err = fmt.Fprintln(out, v)
		}
		if err != nil {
			return err
		}
	}
	return out.Flush()
}

// String returns the command as a shell reads it, with the item's secrets and files named in a comment.
func (v preview) String() string {
	var words, comment []string
	for _, variable := range v.Env {
		name, value, _ := strings.Cut(variable, "=")
		words = append(words, quoteWord(name)+"="+quoteWord(value))
	}
	for _, word := range v.Command {
		words = append(words, quoteWord(word))
	}
	for _, name := range v.SecretEnv {
		comment = append(comment, "gets the secret "+quoteWord(name))
	}
	for _, file := range v.Files {
		comment = append(comment, "gets "+quoteWord(file))
	}
	for _, place := range v.Outputs {
		comment = append(comment, "leaves "+quoteWord(place))
	}
	if comment != nil {
		words = append(words, "#", strings.Join(comment, ", "))
	}
	return strings.Join(words, " ")
}

// quoteWord quotes a word for a shell, on one line and without characters that a terminal would obey.
func quoteWord(word string) string {
	if word == "" || cli.Cell(word) == word {
		return shellescape.Quote(word)
	}
	escaped := strconv.Quote(word)
	return "$'" + strings.ReplaceAll(escaped[1:len(escaped)-1], "'", `\x27`) + "'"
}
