package ca

import (
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

func TestJoinTokensAreListedAndWithdrawn(t *testing.T) {
	s := clitest.NewService(t)
	out, _, status := invoke.Run(s, "ca", "tokens")
	if status != 0 || !strings.Contains(out, "0123456789ab ") || !strings.Contains(out, "used") || !strings.Contains(out, "n1") {
		t.Errorf("got %q %d", out, status)
	}
	if out, _, status := invoke.Run(s, "ca", "withdraw", "0123456789ab"); status != 0 || !strings.Contains(out, "withdrawn") {
		t.Errorf("got %q %d", out, status)
	}
	if _, errOut, status := invoke.Run(s, "ca", "withdraw"); status != cli.ExitUsage || !strings.Contains(errOut, "want one argument, the id of a token") {
		t.Errorf("got %q %d", errOut, status)
	}
}

func TestATokenGoesNowhereInTheClear(t *testing.T) {
	s := clitest.NewService(t)
	token := api.JoinToken{}.String()
	for _, endpoint := range []string{"http://192.0.2.1:8448", "example.org", "https://example.org,http://example.org"} {
		_, errOut, status := invoke.Run(s, "ca", "request", "--endpoint", endpoint, "--token", token, t.TempDir())
		if status != cli.ExitUsage || !strings.Contains(errOut, "https://") || strings.Contains(errOut, token) {
			t.Errorf("%s: got %q %d", endpoint, errOut, status)
		}
	}
	if _, errOut, status := invoke.Run(s, "ca", "request", "--token", "rubbish", t.TempDir()); status != cli.ExitUsage || strings.Contains(errOut, "rubbish") {
		t.Errorf("got %q %d", errOut, status)
	}
}

func TestCAMakesWhatNodesNeed(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, args := range [][]string{{"ca", "init", "prod"}, {"ca", "issue", "--role", "agent", "--id", "n1", "node"}} {
		if i := invoke(nil); i.Run(args) != 0 {
			t.Fatalf("%v: %s", args, i.Err)
		}
	}
	node, err := pki.LoadNode(filepath.Join("ecs-ca", clusterfiles.CACert), filepath.Join("node", clusterfiles.NodeCert), filepath.Join("node", clusterfiles.NodeKey))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := node.Identity(), (pki.Identity{Cluster: "prod", Role: pki.RoleAgent, ID: "n1"}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if i := invoke(nil); i.Run([]string{"ca", "init", "prod"}) != cli.ExitFailed {
		t.Error("a second init: want it to refuse")
	}
}
