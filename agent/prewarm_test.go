package agent

import (
	"testing"
	"time"

	"ecs/agent/runtime/fake"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// TestLeadersPrewarmRequests: prewarm requests of the leader create warm containers
// before any task, also after the node was drained, until they are withdrawn.
func TestLeadersPrewarmRequests(t *testing.T) {
	inRestarts(t, func(c *cluster, engine *fake.Engine) {
		prewarm := func(n uint32) {
			c.settings(func() {
				c.prewarms = []*ecsv1.Wish{{Spec: wire.FromSpec(command("exit 0").WithDefaults(task.V2, false)), Count: n, Owner: "ann"}}
			})
		}
		wantWarm := func(after time.Duration, want int) {
			t.Helper()
			time.Sleep(after)
			if got := engine.WarmCount("n1"); got != want {
				t.Errorf("warm containers: got %d, want %d", got, want)
			}
		}
		prewarm(3)
		wantWarm(10*time.Second, 3)
		if r := c.result(c.assign("t1", command("exit 3")), 5*time.Second); r.timings.Warm != warm.Hit || r.result.ExitCode != 3 {
			t.Errorf("got %+v, %s; want a hit", r.result, r.timings.Warm)
		}
		wantWarm(10*time.Second, 3)
		c.settings(func() { c.drain = true })
		wantWarm(10*time.Second, 0)
		c.settings(func() { c.drain = false })
		wantWarm(20*time.Second, 3)
		prewarm(1)
		wantWarm(10*time.Second, 1)
		c.settings(func() {
			c.prewarms = append(c.prewarms, &ecsv1.Wish{Spec: c.prewarms[0].GetSpec(), Count: 2, Owner: "ben"})
		})
		wantWarm(10*time.Second, 3)
		c.settings(func() { c.prewarms = nil })
		wantWarm(10*time.Second, 0)
	}, warmed)
}
