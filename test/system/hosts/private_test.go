//go:build full

package hosts

import (
	"fmt"
	"strings"
	"testing"
	"time"

	harness "ecs/test/harness/cluster"
	"ecs/test/harness/internet"
)

// The addresses of the test's internet are not public, and its subnet is one of the machine's.
func TestANewClusterReachesOnlyThePrivateNetworksThatAreAllowed(t *testing.T) {
	t.Parallel()
	s := stage{in: internet.New(t), Cluster: harness.Own(t, "--controls", "1", "--agents", "1", "--warm-count", "0")}
	addr := s.in.Addr.String()
	for _, step := range []struct {
		settings, doctor string
		reached          bool
	}{
		{"", "tasks reach no private network\n", false},
		{fmt.Sprintf("egress_allow: [%s]", s.in.Subnet), "no private network except " + s.in.Subnet.String(), true},
		{fmt.Sprintf("egress_allow: []\negress_deny: [%s/32]", s.in.OtherAddr), "tasks reach no private network\n", false},
	} {
		if step.settings != "" {
			s.ReconfigureAgents(t, step.settings)
		}
		var why string // a first check of the firewall can fail on a busy machine, and the agent repeats it
		harness.Within(t, time.Minute, "the agent offers egress", func() bool {
			offers := s.ListNodes(t)[0].Attributes
			if offers["egress_why"] != why {
				why = offers["egress_why"]
				t.Log("the agent offers no egress:", why)
			}
			return offers["egress"] == "true"
		})
		for _, network := range []string{"--network=egress", "--allow-host=" + addr} {
			out, stderr, _ := s.Ecsctl("run", network, harness.Busybox, "sh", "-c", "wget -q -O- http://"+addr+"; echo tried")
			if reached := len(s.seen()) > 0; reached != step.reached || !strings.Contains(out, "tried") {
				t.Errorf("%q, %s: the server was reached: %t\n%s%s", step.settings, network, reached, out, stderr)
			}
		}
		if out, _, _ := s.Ecsctl("doctor", "--cluster"); !strings.Contains(out, step.doctor) {
			t.Errorf("%q: want %q in:\n%s", step.settings, step.doctor, out)
		}
	}
}
