package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
)

func TestManualHasAPageForEachCommand(t *testing.T) {
	dir := t.TempDir()
	if _, said, status := invoke.Run(nil, "manual", dir); status != cli.ExitOK {
		t.Fatalf("got status %d: %s", status, said)
	}
	for page, want := range map[string]string{"ecsctl.1": "ecsctl-run(1)", "ecsctl-run.1": "--timeout", "ecsctl-tasks-cp.1": "ecsctl tasks cp"} {
		if text, err := os.ReadFile(filepath.Join(dir, page)); err != nil || !bytes.Contains(text, []byte(want)) {
			t.Errorf("%s: got %v, want %q in\n%s", page, err, want, text)
		}
	}
}
