package simulation_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/test/simulation"
)

const large = 3 << 20

// left runs tasks with large output until the agents store some of it, and returns the
// ids of those on one agent.
func left(t *testing.T, c *simulation.Cluster, tasks int) (on *simulation.Agent, ids []string) {
	t.Helper()
	held := map[task.NodeID][]string{}
	for i := range tasks {
		req := simulation.Script("spew", fmt.Sprint(large), ";", "eprint", "said", ";", "mkdir", "/out", ";", "fill", "/out/f", "100000", ";", "exit", "0")
		req.MaxOutput, req.Outputs = large, []string{"/out"}
		done, err := c.Client.Run(c.Controls[i%len(c.Controls)], req)
		if err != nil {
			t.Fatal(err)
		}
		c.Settle(time.Minute)
		node := c.Leader().Holder(done.ID)
		held[node] = append(held[node], done.ID)
	}
	for _, a := range c.Agents {
		if len(held[a.ID()]) > len(ids) {
			on, ids = a, held[a.ID()]
		}
	}
	return on, ids
}

// wantOutput checks that every control node returns a task's output, all and in ranges.
func wantOutput(t *testing.T, c *simulation.Cluster, id string, tar []byte) {
	t.Helper()
	want := simulation.Spewed(large)
	for _, n := range c.Controls {
		if status, got, err := c.Client.Read(n, id, "output", ""); err != nil || status != http.StatusOK || !bytes.Equal(got, want) {
			t.Errorf("%s: output of %s: got %d, %d bytes, %v, want all of it", n.Name(), id, status, len(got), err)
		}
		if status, got, err := c.Client.Read(n, id, "output", "bytes=1000000-1000099"); err != nil || status != http.StatusPartialContent || !bytes.Equal(got, want[1_000_000:1_000_100]) {
			t.Errorf("%s: range of %s: got %d, %d bytes, %v", n.Name(), id, status, len(got), err)
		}
		if status, got, err := c.Client.Read(n, id, "outputs", ""); err != nil || status != http.StatusOK || !bytes.Equal(got, tar) {
			t.Errorf("%s: files of %s: got %d, %d bytes, %v, want %d", n.Name(), id, status, len(got), err, len(tar))
		}
	}
}

func tarOf(t *testing.T, c *simulation.Cluster, id string) []byte {
	t.Helper()
	status, tar, err := c.Client.Read(c.Controls[0], id, "outputs", "")
	if err != nil || status != http.StatusOK || len(tar) < 100_000 {
		t.Fatalf("files of %s: got %d, %d bytes, %v", id, status, len(tar), err)
	}
	return tar
}

// Output remains available after its agent has left, also to a reader that started
// before, and after the next agent has left.
func TestOutputOutlivesAgentsThatLeave(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		leaver, ids := left(t, c, 6)
		tar := tarOf(t, c, ids[0])
		open, err := c.Client.Open(c.Controls[0], ids[0], "output", "")
		if err != nil {
			t.Fatal(err)
		}
		defer open.Body.Close()
		got := make([]byte, 50_000)
		if _, err := io.ReadFull(open.Body, got); err != nil {
			t.Fatal(err)
		}
		c.RemoveAgent(leaver)
		rest, err := io.ReadAll(open.Body)
		if err != nil || !bytes.Equal(append(got, rest...), simulation.Spewed(large)) {
			t.Errorf("a reader that started before: got %d bytes, %v, want all of %d", len(got)+len(rest), err, large)
		}
		holders := map[task.NodeID]bool{}
		for _, id := range ids {
			wantOutput(t, c, id, tar)
			holders[c.Leader().Holder(id)] = true
			if ran := c.Leader().Snapshot().Task(task.ID(id)).Result.Node; ran != leaver.ID() {
				t.Errorf("got %s run by %s, want %s always", id, ran, leaver.ID())
			}
		}
		if holders[leaver.ID()] || len(ids) > 1 && len(holders) < 2 {
			t.Errorf("got %d outputs at %v, want them spread over both remaining agents", len(ids), holders)
		}
		c.RemoveAgent(c.Agents[0])
		for _, id := range ids {
			wantOutput(t, c, id, tar)
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}

func TestOutputGoesToAnotherWhenItsReceiverDies(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		leaver, ids := left(t, c, 6)
		tar := tarOf(t, c, ids[0])
		var stays, dies *simulation.Agent
		for _, a := range c.Agents {
			switch {
			case a == leaver:
			case dies == nil:
				dies = a
			default:
				stays = a
			}
		}
		c.SlowBetween(leaver, dies, 20*time.Millisecond)
		gone := make(chan struct{})
		go func() { defer close(gone); c.RemoveAgent(leaver) }()
		time.Sleep(300 * time.Millisecond) // during the transfer
		dies.Crash()
		<-gone
		for _, id := range ids {
			if at := c.Leader().Holder(id); at == stays.ID() {
				wantOutput(t, c, id, tar)
			} else if at != dies.ID() { // it had received everything before it died
				t.Errorf("got %s at %s, want it at an agent that has received it", id, at)
			}
		}
		dies.Restart()
		c.Ready(time.Minute, 3)
		for _, id := range ids {
			wantOutput(t, c, id, tar)
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}

func TestHandoverGoesOnUnderAnotherLeader(t *testing.T) {
	simulation.Bubble(t, simulation.Options{}, func(c *simulation.Cluster) {
		leaver, ids := left(t, c, 6)
		tar := tarOf(t, c, ids[0])
		for _, a := range c.Agents {
			if a != leaver {
				c.SlowBetween(leaver, a, 20*time.Millisecond)
			}
		}
		gone := make(chan struct{})
		go func() { defer close(gone); c.RemoveAgent(leaver) }()
		time.Sleep(300 * time.Millisecond)
		old := c.Leader()
		old.Crash()
		<-gone
		old.Restart()
		c.Ready(time.Minute, 3)
		c.Settle(time.Minute)
		for _, id := range ids {
			if at := c.Leader().Holder(id); at == leaver.ID() {
				t.Errorf("the output of %s is gone with its agent", id)
			}
			wantOutput(t, c, id, tar)
		}
		c.CheckInvariants()
	})
}

// If an agent is killed while it leaves, the output that was not moved is lost.
func TestOutputIsGoneWithAnAgentThatIsKilledOrAlone(t *testing.T) {
	simulation.Bubble(t, simulation.Options{Agents: 1}, func(c *simulation.Cluster) {
		leaver, ids := left(t, c, 1)
		c.RemoveAgent(leaver)
		status, _, err := c.Client.Read(c.Controls[0], ids[0], "output", "")
		if err != nil || status != http.StatusGone {
			t.Errorf("got %d, %v, want 410", status, err)
		}
		c.Settle(time.Minute)
		c.CheckInvariants()
	})
}
