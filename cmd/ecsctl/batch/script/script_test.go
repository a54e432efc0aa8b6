package script

import (
	"regexp"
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

func TestTheShortcutForPlainValuesChangesNoVerdict(t *testing.T) {
	notPlain, accepted := regexp.MustCompile(string(plain)), ""
	for r := range rune(300) {
		if isPlain(string(r)) == notPlain.MatchString(string(r)) {
			t.Errorf("isPlain and the rule disagree on %q", r)
		}
		if isPlain(string(r)) {
			accepted += string(r)
		}
	}
	for _, r := range acceptPlain {
		compiled := regexp.MustCompile(string(r))
		for at := range accepted {
			if compiled.MatchString(accepted[at:]) {
				t.Errorf("%s refuses %q", r, accepted[at:])
			}
		}
	}
}

func TestAColumnHasEachRuleOnce(t *testing.T) {
	if c := inspect("sh", "-c", "cp '{}' '{}' '{}'"); len(c.restrictions) != 1 {
		t.Errorf("got %d restrictions", len(c.restrictions))
	}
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
