package mistake

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The tests that use the mistakes are slow and run rarely. This one notices at once when a
// change of the source has made an edit outdated.
func TestEveryMistakeFitsTheSource(t *testing.T) {
	for name := range mistakes {
		if _, err := Overlay(name, t.TempDir()); err != nil {
			t.Error(err)
		}
	}
}

func TestAMissingOrAmbiguousTextIsAnError(t *testing.T) {
	original := filepath.Join(t.TempDir(), "a.go")
	if err := os.WriteFile(original, []byte("twice twice"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"missing", "twice"} {
		if _, err := (edit{path: "a.go", correct: text}).apply(original); err == nil || !strings.Contains(err.Error(), "want once") {
			t.Errorf("%s: got %v, want an error that asks for one occurrence", text, err)
		}
	}
}
