package cluster

import (
	"fmt"
	"path/filepath"
	"strconv"
	"testing"

	"ecs/test/harness/engine"
)

// OwnWithEngines is Own for a cluster with one agent for each engine, in that order. If an engine has a disk, its
// agent keeps its data there too, as on a real machine. The agents do not offer the network egress, because the
// bridges of their engines are in other network namespaces.
func OwnWithEngines(t *testing.T, engines []*engine.Engine, flags ...string) *Cluster {
	t.Helper()
	own := []string{"--agents", strconv.Itoa(len(engines)), "--set", "agent.egress=false"}
	for i, e := range engines {
		own = append(own, "--set", fmt.Sprintf("a%d.docker_host=%s", i+1, e.Host()))
		if e.Disk != "" {
			own = append(own, "--set", fmt.Sprintf("a%d.data_dir=%s", i+1, filepath.Join(string(e.Disk), "agent")))
		}
	}
	return Own(t, append(own, flags...)...)
}
