package batch

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/pack"
	"ecs/internal/lazy"
	"ecs/proto/api"
)

// doubts refuses what is probably a mistake, but may be meant.
type doubts struct {
	accepted bool // by --as-is
}

// refuse returns an error with a sentence that names the mistake and its remedy, unless the user insists.
func (d doubts) refuse(sentence string) error {
	if d.accepted {
		return nil
	}
	return fmt.Errorf("%s\n(if you did mean that, add --as-is)", sentence)
}

// checkStrayBraces refuses braces in the command and the flags that no cell replaces, although they look as if one did.
func (p *plan) checkStrayBraces(flags *pflag.FlagSet) error {
	words := slices.Clone(flags.Args())
	flags.Visit(func(f *pflag.Flag) {
		if list, ok := f.Value.(pflag.SliceValue); !ok {
			words = append(words, f.Value.String())
		} else if f.Name != "secret-env" && f.Name != "table" {
			words = append(words, list.GetSlice()...)
		}
	})
	for _, word := range words {
		if found := pattern.Stray(word, p.used, p.columns); strings.HasPrefix(found, "{{") {
			return p.doubts.refuse(found + " would stay as it is: if the program is to get single braces, write single ones")
		} else if found != "" {
			return p.doubts.refuse(found + " would stay as it is, because only the plain name of a column is replaced: the columns are " + pattern.List(p.columns))
		}
	}
	return nil
}

// checkLiteralBraces is for an input of lines. It refuses the values of --file, and the folders of --output, whose
// braces look like a placeholder but are a part of a name.
func (p *plan) checkLiteralBraces(files, folders []string) error {
	for _, value := range files {
		if f, err := pack.Parse(value); err == nil && strings.Contains(f.Src, "{}") && exists(f.Src) {
			return p.doubts.refuse("--file would send " + cli.Cell(f.Src) + " to all items, because that name exists: remove it if {} stands for the line")
		}
	}
	if len(folders) > 0 {
		return p.doubts.refuse("--output would number the results in a directory with the name " + cli.Cell(folders[0]) + ", because only --table has columns: write {} for the line")
	}
	return nil
}

var (
	// ofParallel matches the placeholders of GNU parallel for the parts of a path, and for the number of a job.
	ofParallel = lazy.Regexp(`\{(\.|/|//|/\.|#)\}`)
	// hasPlaceholders matches the programs that fill in such braces themselves.
	hasPlaceholders = lazy.Regexp(`\b(find|fd|xargs|parallel)\s`)
)

// checkPlaceholders refuses the placeholders that stay as they are.
func (p *plan) checkPlaceholders(t *api.TaskRequest) error {
	unused := !p.isTable && p.placeholder != "" && (p.appends || p.common == len(p.command))
	for _, variable := range t.Env {
		name, value, _ := strings.Cut(variable, "=")
		isJSON := value != p.placeholder && json.Valid([]byte(value))
		if unused && !isJSON && strings.Contains(value, p.placeholder) {
			return p.doubts.refuse(fmt.Sprintf("--env %s: %s would stay as it is in a variable: write env %[1]s=%[2]s before the command", name, p.placeholder))
		}
	}
	words := fill(p.wholeCommand(t), pattern.Values{})
	command := strings.ReplaceAll(strings.Join(words, " "), "${", "")
	switch found := ofParallel().FindString(command); {
	case hasPlaceholders().MatchString(command):
	case found != "":
		return p.doubts.refuse(found + " would stay as it is, unlike in GNU parallel: a script can take its argument apart, and has the item's number in ECS_ITEM_INDEX")
	case p.isTable && slices.Contains(words, "{}"):
		return p.doubts.refuse("{} would stay as it is, because a table has no lines: write {column} for a cell")
	}
	return nil
}
