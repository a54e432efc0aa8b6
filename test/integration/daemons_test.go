//go:build engine || full

package integration

import (
	"slices"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// without runs do while a node is down that has just been killed. Afterwards it starts the node again and waits
// until the cluster is whole, also if do ends the test.
func (c *cluster) without(t *testing.T, killed harness.Node, do func()) {
	t.Helper()
	defer func() {
		c.Restart(t, killed)
		if killed.Role == "agent" {
			c.Back(t, killed)
		}
		harness.Within(t, time.Minute, "every node is ready again", func() bool {
			return c.LedByOne() && !slices.ContainsFunc(c.ListNodes(t), func(n api.Node) bool { return n.Status != "ready" || n.Unfit != "" })
		})
	}()
	do()
}

// agentIn returns the agent of a zone.
func (c *cluster) agentIn(t *testing.T, zone string) harness.Node {
	t.Helper()
	for _, n := range c.Agents() {
		if n.Zone == zone {
			return n
		}
	}
	t.Fatalf("there is no agent in zone %q", zone)
	return harness.Node{}
}
