//go:build full

package system

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/test/fake/issuer"
	harness "ecs/test/harness/cluster"
)

// The tests of control/api/login cover the refusals. This test covers how a real control node connects the parts.
func TestAPersonLogsInAndRunsATaskWithTheTeamsIdentity(t *testing.T) {
	t.Parallel()
	c, company, dir := ownCluster(t, "--controls", "1", "--agents", "1"), issuer.Start(t), t.TempDir()
	audit := filepath.Join(dir, "audit.jsonl")
	says := func(script, want string) {
		t.Helper()
		script = "export HOME=$PWD XDG_CONFIG_HOME=$PWD; " + script
		if got, err := c.shell(dir)(t.Context(), "", script); !strings.Contains(got, want) {
			t.Fatalf("%s\ngot %q and %v, want %q", script, got, err, want)
		}
	}
	const asPerson = "unset ECS_KEY ECS_SECRET; "
	logIn := asPerson + "echo " + company.TokenOf("maria@example.com") + " | ecsctl login --from stdin"
	allow := "ecsctl access allow staff --team research --domain example.com --audience ecs --issuer " + company.URL
	run := asPerson + "ecsctl run --identity a=b " + harness.Busybox + " sh -c 'cut -d. -f2 /.ecs/identity/a | base64 -d'"

	says("ecsctl cluster set audit_log="+audit+" && "+allow+" && echo stored", "stored")
	says(logIn, "logged in as maria@example.com, in the team research")
	says(run, `/team/research"`)
	harness.Within(t, time.Minute, "the audit log names the person who has submitted the task", func() bool {
		records, _ := os.ReadFile(audit)
		for record := range strings.Lines(string(records)) {
			if strings.Contains(record, harness.Busybox) && strings.Contains(record, `"person":"maria@example.com"`) {
				return true
			}
		}
		return false
	})

	// A task must not be able to log in with its own token.
	const ownIssuer = "the issuer is that of an ECS cluster"
	says("ecsctl cluster set identity_issuer="+company.URL+"; "+allow, ownIssuer)
	says(logIn, ownIssuer)

	says("ecsctl cluster unset identity_issuer; ecsctl access block maria@example.com; "+logIn, "has blocked")
	says(run+"; echo status $?", "status 125")
}
