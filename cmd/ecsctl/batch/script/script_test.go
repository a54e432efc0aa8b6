package script

import (
	"testing"

	"ecs/cmd/ecsctl/batch/pattern"
)

func inspect(words ...string) *Command {
	var command []pattern.Pattern
	for _, word := range words {
		command = append(command, pattern.ForLine(word, "{}"))
	}
	return Inspect(command)
}

// FuzzInspect checks that every script is read to its end, and that none takes a value that has every special character.
func FuzzInspect(f *testing.F) {
	f.Add("cat <<-'E' \"$(a `b {}` ${c:-$((1))})\" # {}\n{}\n\tE\neval $'\\'")
	f.Add("f() { \\")
	f.Fuzz(func(t *testing.T, code string) {
		for _, program := range []string{"sh", "python"} {
			c := inspect(program, "-c", "x{} "+code)
			if c.Check(pattern.Values{Line: "'\"`$\\\n"}, "{}") == nil {
				t.Errorf("%s has accepted the value", program)
			}
		}
	})
}
