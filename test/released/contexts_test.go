package released

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/test/images"
)

// contextsFile is the file in which the release's ecsctl saved a context for each key.
const contextsFile = "contexts.yaml"

// installContexts puts that file where ecsctl reads it, and returns its path.
func (r release) installContexts(t *testing.T) string {
	t.Helper()
	path := filepath.Join(os.Getenv("XDG_CONFIG_HOME"), "ecs", contextsFile)
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, r.read(t, contextsFile), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// checkContexts uses the saved contexts. Their keys must have the same roles, team and ceilings
// as in the release.
func (c *revived) checkContexts(t *testing.T) {
	t.Helper()
	for _, tt := range []struct {
		command string
		refused bool
		want    string // in what ecsctl prints
	}{
		{"keys ls", false, "crawler"}, // with the current context
		{"--context colleague tasks ls --json", false, "team-running"},
		{"--context colleague nodes ls", true, "role run"},
		{"--context crawler run -d --cap-add CHOWN --network egress " + images.Demo + " true", true, "egress"},
		{"--context crawler run -d --cap-add CHOWN --timeout 2h " + images.Demo + " true", true, "1h"},
		{"--context operator nodes ls", false, "disk=ssd"},
		{"--context operator keys ls", true, "role operate"},
		{"--context saver cluster snapshot " + filepath.Join(t.TempDir(), "snapshot"), false, "snapshot"},
		{"--context saver tasks ls", true, "role backup"},
		{"--context revoked tasks ls", true, "secret"},
	} {
		if out, err := c.try(strings.Fields(tt.command)...); (err != nil) != tt.refused || !strings.Contains(out, tt.want) {
			t.Errorf("ecsctl %s: got %v and %q, want %q in it, and a refusal: %t", tt.command, err, out, tt.want, tt.refused)
		}
	}
}
