package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// While the disks of both followers hang, Raft's main goroutine on each waits for a write.
func TestHeartbeatsAreAnsweredButChangeNothingWhileRaftIsBusy(t *testing.T) {
	bubbleWith(t, 3, withSlowLogs, func(t *testing.T, c *cluster) {
		l := c.leader()
		leader, f := l.node.raft.up.Load(), c.follower(l)
		term := leader.raft.CurrentTerm()
		c.settled()
		eachFollower := func(do func(*slowLog)) {
			for _, m := range c.nodes {
				if m != l {
					do(m.log())
				}
			}
		}
		eachFollower((*slowLog).hold)
		done := make(chan error, 2)
		go func() {
			_, err := l.submit(t.Context(), "a")
			done <- err
		}()
		time.Sleep(2 * time.Second)
		if silent := f.node.LastContact(); !leader.leads(term) || silent > time.Second {
			t.Errorf("the leader has stepped down, or the follower has not heard of it for %v", silent)
		}

		newer := &raft.AppendEntriesRequest{Term: term + 1,
			RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(l.name), Addr: []byte(leader.transport.LocalAddr())}}
		follower := f.node.raft.up.Load()
		go func() {
			done <- leader.transport.NetworkTransport.AppendEntries(follower.self, follower.transport.LocalAddr(), newer, new(raft.AppendEntriesResponse))
		}()
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
		if got := follower.raft.CurrentTerm(); got != term {
			t.Errorf("the term changed from %d to %d while Raft's main goroutine was waiting for the disk", term, got)
		}
		eachFollower(func(log *slowLog) { log.release(nil) })
		<-done // the task may fail, because the leader is about to learn of the newer term
		<-done
		if got := follower.raft.CurrentTerm(); got <= term {
			t.Errorf("the heartbeat of term %d was lost, and the term is %d", term+1, got)
		}
	})
}
