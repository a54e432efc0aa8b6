package batch

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/text"
)

// warnOfStrayBraces names the braces in the command and the flags that no cell of the table replaces, although they look as if one did.
func (in *input) warnOfStrayBraces(e *cli.Env, flags *pflag.FlagSet) {
	if in.columns == nil {
		return
	}
	words := slices.Clone(flags.Args())
	flags.Visit(func(f *pflag.Flag) {
		if list, ok := f.Value.(pflag.SliceValue); !ok {
			words = append(words, f.Value.String())
		} else if f.Name != "secret-env" && f.Name != "table" {
			words = append(words, list.GetSlice()...)
		}
	})
	for _, word := range words {
		if found := pattern.Stray(word, in.used, in.columns); strings.HasPrefix(found, "{{") {
			e.Say("warning: %s stays as it is: if the program is to get single braces, write single ones", cli.Printable(found))
		} else if found != "" {
			e.Say("warning: %s stays as it is, because only the plain name of a column is replaced: the columns are %s", cli.Printable(found), pattern.List(in.columns))
		}
	}
}

// hasStrayBraces reports whether a secret has such braces. A mere word in braces does not count, because passwords have those.
func (in *input) hasStrayBraces(secret string) bool {
	name := strings.Trim(pattern.Stray(secret, in.used, in.columns), "{}")
	return in.isTable && name != "" && (!pattern.LikeAName(name) || text.Similar(name, in.columns) != "")
}
