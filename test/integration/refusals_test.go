//go:build engine || full

package integration

import (
	"os"
	"strings"
	"testing"

	"ecs/internal/task"
	harness "ecs/test/harness/cluster"
)

// The programs use only names that are refused, so no query leaves the machine.
func TestClientsExplainRefusedHosts(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("only an agent that runs as root offers lists of hosts")
	}
	c := sharedCluster(t)
	if n := c.ListNodes(t)[0]; n.Attributes[task.AttributeHosts] != "true" {
		t.Fatal("the agents offer no lists of hosts: " + n.Attributes[task.AttributeHostsWhy])
	}
	says := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	a := c.assistant(t, "--image", harness.Busybox, "--allow-host", "*.unused.test")
	says(a.call("run_command", toolArgs{"network": true, "command": "wget http://fresh.test | cat"}).Note, "--allow-host fresh.test")

	box := a.call("open_sandbox", toolArgs{"network": true}).Sandbox
	says(c.inScript(t, `! ecsctl exec $box wget http://exec.test`, "box="+box),
		"`ecsctl network "+box+" --allow-host '*.unused.test' --allow-host exec.test`")
	says(c.inScript(t, `echo http://item.test | ecsctl batch run --allow-host unused.test $image wget || true`),
		"ecsctl batch retry --allow-host ")
}
