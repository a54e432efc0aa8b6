package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// events returns what the real go test prints for a package with these tests.
func events(t *testing.T, tests string) []byte {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "go.mod"), []byte("module sample\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "a_test.go"), []byte("package sample\nimport \"testing\"\n"+tests), 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test", "-json", "-vet=off")
	cmd.Dir = dir
	out, err := cmd.Output()
	if len(out) == 0 {
		t.Fatalf("go test printed nothing: %v", err)
	}
	return out
}

func TestResultsOfGoTest(t *testing.T) {
	const quiet = `func TestQuiet(t *testing.T) { t.Log("unimportant") }` + "\n"
	for name, c := range map[string]struct {
		tests, want string
		good        bool
	}{
		"pass":        {quiet, "ok  \tsample", true},
		"skip":        {quiet + `func TestA(t *testing.T) { t.Skip("it needs root") }`, "Skipped: it needs root (1 in sample)", true},
		"failure":     {quiet + `func TestA(t *testing.T) { t.Run("b", func(t *testing.T) { t.Error("got 1, want 2") }) }`, "got 1, want 2", false},
		"panic":       {quiet + `func TestA(t *testing.T) { go panic("out of luck"); select {} }`, "panic: out of luck", false},
		"build error": {quiet + `func TestA(t *testing.T) { nonsense() }`, "undefined: nonsense", false},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			good := follow(bytes.NewReader(events(t, c.tests)), newReport(&out))
			if got := out.String(); good != c.good || !strings.Contains(got, c.want) || strings.Contains(got, "unimportant") {
				t.Errorf("got %t and\n%s\nwant %t and %q, without the output of tests that pass", good, got, c.good, c.want)
			}
		})
	}
}

func TestTheSummaryHasTheReasonWithoutTheLogsThatFollowIt(t *testing.T) {
	tests := `func TestA(t *testing.T) { t.Error("got 1,\nwant 2"); for i := 0; i < 12; i++ { t.Log("--- node.log\n` + strings.Repeat(`a node's log\n`, 100) + `") } }`
	var out strings.Builder
	follow(bytes.NewReader(events(t, tests)), newReport(&out))
	_, summary, _ := strings.Cut(out.String(), "These have failed:")
	if !strings.Contains(summary, "got 1,") || !strings.Contains(summary, "want 2") || strings.Count(summary, "\n") > 15 {
		t.Errorf("got the summary%s\nwant a short one with both lines of the error", summary)
	}
}

const begun = `{"Action":"start","Package":"p"}
{"Action":"run","Package":"p","Test":"TestWaits"}
{"Action":"pause","Package":"p","Test":"TestWaits"}
{"Action":"run","Package":"p","Test":"TestRuns"}
`

func TestARunThatBreaksOffHasFailed(t *testing.T) {
	var out strings.Builder
	r := newReport(&out)
	for line := range strings.Lines(begun) {
		r.add([]byte(line))
	}
	r.sayWhatRuns()
	if good, got := r.finish(), out.String(); good || !strings.Contains(got, "running: p TestRuns\n") || strings.Contains(got, "TestWaits") {
		t.Errorf("got %t and\n%s\nwant a failure that names only the test that was running", good, got)
	}
}

func FuzzEvents(f *testing.F) {
	f.Add(begun)
	f.Add(`{"Action":"pass","Package":"p"}` + "\nnot JSON")
	f.Fuzz(func(t *testing.T, text string) {
		const failure = "\n" + `{"Action":"fail","Package":"last"}`
		if follow(strings.NewReader(text+failure), newReport(io.Discard)) {
			t.Error("a failure was overlooked")
		}
	})
}
