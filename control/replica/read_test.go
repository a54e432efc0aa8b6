package replica

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestReadsFromAFollowerIncludeAcknowledgedWrites(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		f := c.follower(l)
		c.net.Delay(l.name, f.name, 30*time.Millisecond, 30*time.Millisecond)
		for i := range 50 {
			id := fmt.Sprint(i)
			l.mustSubmit(id)
			index, err := l.node.ReadIndex(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if err := f.node.WaitApplied(t.Context(), index); err != nil {
				t.Fatal(err)
			}
			if f.store.Snapshot().Task(task.ID(id)) == nil {
				t.Fatalf("the follower at index %d lacks task %s", index, id)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := f.node.WaitApplied(ctx, 1_000_000); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("waiting for an index that never comes: got %v, want the deadline", err)
		}
	})
}

// Raft alone sends the commit index with the next entry, or after 50 to 100 ms.
func TestFollowersReceiveTheCommitIndexAtOnce(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		for _, f := range c.nodes {
			if f != l {
				c.net.Delay(l.name, f.name, time.Millisecond, 0)
			}
		}
		time.Sleep(time.Second)
		var worst time.Duration
		for i := range 50 {
			out := l.mustSubmit(fmt.Sprint(i))
			start := time.Now()
			for _, f := range c.nodes {
				if err := f.node.WaitApplied(t.Context(), out.Index); err != nil {
					t.Fatal(err)
				}
			}
			worst = max(worst, time.Since(start))
			time.Sleep(300 * time.Millisecond)
		}
		if worst > 10*time.Millisecond {
			t.Errorf("a follower had applied it %v later, want at most 10ms", worst)
		}
	})
}

func TestReadIndexIsRefusedWhenAnotherNodeMayLead(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		old := c.leader()
		c.net.Isolate(old.name)
		if _, err := old.node.ReadIndex(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
	})
}

// Answers that arrived while the leader was paused must not count: see Node.Verify.
func TestAnswersToEarlierRequestsDoNotConfirmLeadership(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *cluster) {
		l := c.leader()
		term := l.node.Term()
		up := l.node.raft.up.Load()
		begun := up.transport.requests.Load()
		if up.transport.confirmed(up.servers(), up.self, term, begun) {
			t.Error("earlier answers confirmed the leadership")
		}
		time.Sleep(time.Second)
		if !up.transport.confirmed(up.servers(), up.self, term, begun) {
			t.Error("the leadership is not confirmed after some heartbeats")
		}
		if up.transport.confirmed(up.servers(), up.self, term+1, begun) {
			t.Error("answers of this term confirmed a later one")
		}
	})
}
