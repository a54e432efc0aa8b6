package replica

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// inbox passes all requests of other nodes to Raft's main goroutine, heartbeats included.
//
// Raft alone handles a heartbeat in the goroutine of its connection, so that a slow disk does not
// delay the answer. But a heartbeat of a new leader then changes the term while the main goroutine
// still acts as the leader. It appends an entry with the new leader's term, nobody can tell that
// entry from the right one, and the replicas differ (hashicorp/raft issue 695).
type inbox struct {
	self     raft.ServerID
	requests chan raft.RPC
	follows  func(term uint64) bool // whether this node is a follower in that term
	closing  <-chan struct{}
	lastBeat atomic.Pointer[time.Time] // when heartbeat last answered by itself
}

func newInbox(self raft.ServerID, follows func(term uint64) bool, closing <-chan struct{}) *inbox {
	// The buffer keeps a heartbeat while the main goroutine is busy for a moment.
	in := &inbox{self: self, requests: make(chan raft.RPC, beatsPerTimeout), follows: follows, closing: closing}
	in.lastBeat.Store(new(time.Time))
	return in
}

// forward passes the requests from a channel on until the transport closes.
func (in *inbox) forward(from <-chan raft.RPC) {
	for {
		select {
		case rpc := <-from:
			if !in.skipSnapshot(rpc) {
				in.deliver(rpc)
			}
		case <-in.closing:
			return
		}
	}
}

func (in *inbox) deliver(rpc raft.RPC) {
	select {
	case in.requests <- rpc:
	case <-in.closing:
	}
}

// heartbeat answers a heartbeat of the current leader at once, because it changes neither the term
// nor the role. Raft gets a copy to restart its timer. Any other heartbeat waits for Raft's answer.
func (in *inbox) heartbeat(rpc raft.RPC) {
	q, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !in.follows(q.Term) {
		in.deliver(rpc)
		return
	}
	in.lastBeat.Store(new(time.Now()))
	select {
	case in.requests <- raft.RPC{Command: q, RespChan: make(chan raft.RPCResponse, 1)}:
	default: // The queue is full. The requests in it restart the timer too, so the copy is dropped.
	}
	header := raft.RPCHeader{ProtocolVersion: q.ProtocolVersion, ID: []byte(in.self)}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: header, Term: q.Term, Success: true}, nil)
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.inbox.requests }

// SetHeartbeatHandler implements raft.Transport. It never uses Raft's handler, see inbox.
func (t *transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.inbox.heartbeat)
}
