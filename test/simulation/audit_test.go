package simulation_test

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/test/simulation"
)

type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

// The result of a task is in the audit log of exactly one node, also after changes of the
// leader and when a node applies its whole log again.
func TestEveryEndIsAuditedOnce(t *testing.T) {
	var stream lockedBuffer
	simulation.Bubble(t, simulation.Options{Audit: &stream}, func(c *simulation.Cluster) {
		ran := map[string]int{}
		run := func(n *simulation.Control) {
			t.Helper()
			done, err := c.Client.Run(n, simulation.Script("exit", "0"))
			if err != nil {
				t.Fatal(err)
			}
			ran[done.ID] = 0
		}
		for _, n := range c.Controls {
			run(n)
		}
		c.Settle(time.Minute)
		old := c.Leader()
		old.Crash()
		c.Until(time.Minute, "another leader", func() bool { l := c.Leader(); return l != nil && l != old })
		run(c.Leader())
		old.Restart()
		c.Until(time.Minute, "the old leader caught up", func() bool { return old.Snapshot().Index() >= c.Leader().Snapshot().Index() })
		run(old)
		c.Settle(time.Minute)
		// The result is in the replicated state before it is in the audit log. Only the
		// leader writes it, so it may be missing when a follower has already answered.
		c.Until(time.Minute, "every result is in the audit log", func() bool {
			stream.mu.Lock()
			defer stream.mu.Unlock()
			return strings.Count(stream.buf.String(), `"msg":"task ended"`) >= len(ran)
		})
		time.Sleep(time.Second) // so that a duplicate has time to appear
		stream.mu.Lock()
		defer stream.mu.Unlock()
		for line := range strings.Lines(stream.buf.String()) {
			var r struct{ Msg, Task, Outcome, Owner, CID, Image_digest string }
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatalf("record %s: %v", line, err)
			}
			if r.Msg != "task ended" {
				continue
			}
			ran[r.Task]++
			if r.Outcome != "exited" || r.Owner != "user" || r.CID == "" || r.Image_digest == "" {
				t.Errorf("got %s, want the outcome, the owner, the correlation id and the digest", line)
			}
		}
		for id, n := range ran {
			if n != 1 {
				t.Errorf("the result of task %s is in the audit log %d times, want once", id, n)
			}
		}
		c.CheckInvariants()
	})
}
