//go:build full

package system

import (
	"context"
	"strings"
	"testing"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/runbook"
)

// TestBatchesPage runs the commands of docs/batches/guide.md.
func TestBatchesPage(t *testing.T) {
	t.Parallel()
	const page = "../../docs/batches/guide.md"
	var transcript strings.Builder
	shell := sharedClusterAs(t, `{"role":"run"}`).shell(t.TempDir())
	r := runbook.NewRunner(t, runbook.Cluster, func(ctx context.Context, host, script string) (string, error) {
		printed, err := shell(ctx, host, script)
		transcript.WriteString(printed)
		return printed, err
	}, page)
	r.Names["busybox"] = harness.Busybox
	for _, section := range []string{"Run a batch", "Retry the failed items", "Take the items from a table", "Get a table back",
		"Send files", "Collect result files", "Use the HTTP API"} {
		r.Run("guide.md", section)
	}

	// The runner accepts any number for another, but the counts and positions in JSON must be exact.
	for line := range strings.Lines(strings.Join(runbook.Listings(t, page, "console"), "")) {
		if (line[0] == '{' || line[0] == '[') && !strings.Contains(transcript.String(), line) {
			t.Errorf("no command has printed %sThey printed:\n%s", line, &transcript)
		}
	}
}
