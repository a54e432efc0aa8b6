package fields

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// exception names fields that deliberately lack something. The names are separated by spaces. Each is that of a leaf
// and never of a group, so that a new member of a group needs a decision too.
type exception struct{ names, why string }

// rule is something that every field has, unless it is an exception.
type rule struct {
	list       string // the name of the variable with the exceptions
	exceptions []exception
	lack       string // follows the name of a field that breaks the rule, and says what to do
}

// enforce compares the exceptions with the facts. has tells for each field whether it follows the rule.
func (r rule) enforce(t *testing.T, has map[string]bool) {
	t.Helper()
	for _, name := range slices.Sorted(maps.Keys(has)) {
		if !has[name] && !r.excepts(name) {
			t.Errorf("%s %s. If that is deliberate, add it with the reason to %s in %s", name, r.lack, r.list, samplesFile)
		}
	}
	for _, e := range r.exceptions {
		if e.why == "" {
			t.Errorf("give the reason for %s in %s in %s", e.names, r.list, samplesFile)
		}
		for name := range strings.FieldsSeq(e.names) {
			switch follows, exists := has[name]; {
			case !exists:
				t.Errorf("%s is no field that needs a decision: remove it from %s in %s", name, r.list, samplesFile)
			case follows:
				t.Errorf("%s no longer behaves as %s in %s says (%q): undo the change, or remove it there",
					name, r.list, samplesFile, e.why)
			}
		}
	}
}

func (r rule) excepts(name string) bool {
	return slices.ContainsFunc(r.exceptions, func(e exception) bool { return slices.Contains(strings.Fields(e.names), name) })
}
