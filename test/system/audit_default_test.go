//go:build full

package system

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"ecs/ops/enroll"
)

// The founder is that of `ecsctl cluster init`, which names an audit log only for the directories of the packages.
func TestOnlyANewClusterGetsAnAuditLog(t *testing.T) {
	t.Parallel()
	// create returns what the founder has said, and a script that runs a command of ecsctl.
	create := func(m *machine, auditLog string) (said, ecsctl string) {
		t.Helper()
		endpoint := fmt.Sprintf("http://127.0.0.1:%d", m.port)
		founder := enroll.Founder{Dir: m.in("data"), Endpoints: []string{endpoint}, AuditLog: auditLog,
			Say: func(line string) { said += line + "\n" }}
		if err := founder.Create(m.t.Context(), ""); err != nil {
			m.t.Fatal(err)
		}
		return said, printed(m.must(m.init("--endpoint "+endpoint)), "export ") + "\necsctl "
	}
	audits := func(m *machine, ecsctl, path string) bool {
		key, _, _ := strings.Cut(m.must(ecsctl+"keys create 2>/dev/null"), ":")
		m.must(ecsctl + "keys revoke " + key) // the record of a request is written after its response
		text, _ := os.ReadFile(path)
		return strings.Contains(string(text), key)
	}

	m := newMachine(t)
	_, ecsctl := create(m, m.in("audit.log"))
	if !audits(m, ecsctl, m.in("audit.log")) {
		t.Error("a new cluster has no audit log")
	}
	m.must(ecsctl + "cluster unset audit_log")
	if create(m, m.in("audit.log")); audits(m, ecsctl, m.in("audit.log")) {
		t.Error("an existing cluster was changed")
	}

	off := newMachine(t, "--audit-log=")
	if _, ecsctl := create(off, off.in("audit.log")); audits(off, ecsctl, off.in("audit.log")) {
		t.Error("the node's own setting was overridden")
	}

	bare := newMachine(t)
	if said, _ := create(bare, bare.in("missing/audit.log")); !strings.Contains(said, "has no audit log") {
		t.Errorf("got %q, want a warning", said)
	}
}
