package dep

import (
	"context"
	"fmt"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"

	"ecs/internal/gce"
	gcefake "ecs/test/fake/gce"
)

// failing are machines whose setup script fails, with a terminal's code in its output.
type failing struct{ gcefake.Records }

func (failing) Console(_ context.Context, i *compute.Instance) (string, error) {
	return fmt.Sprintf("ecs: setup %d output 1: no disk\x1b]0;x\a\necs: setup %[1]d failed: exit status 3\n", i.Id), nil
}

func TestCreateAndInspectShowWhyAScriptHasFailed(t *testing.T) {
	cloud, err := gcefake.New(gcefake.Config{Machines: failing{}})
	if err != nil {
		t.Fatal(err)
	}
	web, dir := httptest.NewServer(cloud), t.TempDir()
	t.Cleanup(func() { web.Close(); cloud.Close() })
	t.Setenv(gce.EndpointVariable, web.URL)
	for _, name := range []string{"ecs-agent_1.0_amd64.deb", "ecs-control_1.0_amd64.deb", "ecsctl_1.0_amd64.deb", "setup.sh"} {
		write(t, filepath.Join(dir, name), "#!/bin/false")
	}
	file := write(t, filepath.Join(dir, "deployment.json"),
		`{"project": "demo-project", "region": "europe-west1", "setup_script": "setup.sh"}`)
	const want = "has failed: exit status 3\n    no disk\\x1b]0;x\\a\n"
	status, out := dep(t, "create", file, "--packages", dir, "--wait", "1m")
	if status == 0 || !strings.Contains(out, want) || strings.Contains(out, "keep waiting") {
		t.Errorf("create: got status %d\n%s", status, out)
	}
	if _, out = dep(t, "inspect", file); strings.Count(out, want) != 3 {
		t.Errorf("inspect does not show the failures of three machines:\n%s", out)
	}
}
