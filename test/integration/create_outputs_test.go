//go:build engine || full

package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestAFolderForResultsIsCreatedOnRequest(t *testing.T) {
	t.Parallel()
	c, dir := sharedCluster(t), t.TempDir()
	const script = "mkdir -p /out && echo hi >/out/f"
	if _, said, code := c.Ecsctl("run", "-u", "nobody", "--output", "/out", harness.Busybox, "sh", "-c", script); code != 1 || !strings.Contains(said, "--create-outputs") {
		t.Errorf("without the flag: got %d %s, want a hint", code, said)
	}
	if got := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, User: "nobody", Outputs: []string{"/out"}, Command: harness.Sh(script)}); !strings.Contains(got.Hint, "create_outputs") {
		t.Errorf("without the field: got the hint %q", got.Hint)
	}
	if _, said, code := c.Ecsctl("run", "--create-outputs", harness.Busybox, "true"); code == 0 || !strings.Contains(said, "--output") {
		t.Errorf("without outputs: got %d %s, want a refusal", code, said)
	}
	c.prints(t, "run", "--output", "/out", harness.Busybox, "mkdir", "/out")

	c.prints(t, "run", "-u", "nobody", "--create-outputs", "--output", "/out:"+dir, harness.Busybox, "sh", "-c", script)
	c.prints(t, "batch", "run", "--input", dir+"/f", "-u", "nobody", "--create-outputs", "--output", "/out:"+dir+"/items", harness.Busybox, "sh", "-c", script, "sh")
	for _, name := range []string{"f", "items/000000/f"} {
		if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != "hi\n" {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
