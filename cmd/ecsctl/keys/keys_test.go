package keys

import (
	"encoding/json"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestKeysAreMadeListedAndRevoked(t *testing.T) {
	s := clitest.NewService(t)
	out, errOut, status := invoke.Run(s, "keys", "create", "--role", "operate", "--name", "x")
	if out != "key:secret\n" || status != 0 || !strings.Contains(errOut, "not shown again") {
		t.Errorf("got %q %q %d", out, errOut, status)
	}
	out, _, _ = invoke.Run(s, "keys", "create", "--rate", "7", "--quota", "0", "--json")
	var k api.Key
	if err := json.Unmarshal([]byte(out), &k); err != nil || k.Role != api.RoleRun || k.Rate == nil || *k.Rate != 7 || k.Quota == nil || *k.Quota != 0 || k.Concurrency != nil {
		t.Errorf("got %s, want the limits that were given and no other", out)
	}
	if out, _, _ := invoke.Run(s, "keys", "ls"); !strings.Contains(out, "default") || !strings.Contains(out, "none") || strings.Contains(out, "\x1b") {
		t.Errorf("got %q", out)
	}
	if out, _, status := invoke.Run(s, "keys", "revoke", "key"); status != 0 || !strings.Contains(out, "key revoked") {
		t.Errorf("got %q %d", out, status)
	}
	if _, errOut, status := invoke.Run(s, "keys", "revoke"); status != cli.ExitUsage || !strings.Contains(errOut, "want one argument, a key") {
		t.Errorf("got %q %d", errOut, status)
	}
}
