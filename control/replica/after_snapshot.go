package replica

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"
)

// This file lets a follower survive requests that arrive twice after it has received a snapshot.
// That happens when an answer is lost, and when a node heals: the leader removes and adds it, and
// for a moment sends to it from two goroutines. With Raft alone, such a follower refuses all
// further entries, and finally panics.

// snapshotLog is a log that also knows the entry before its first one, if a snapshot ends there.
type snapshotLog struct {
	raft.LogStore
	snapshots raft.SnapshotStore
}

// GetLog implements raft.LogStore. For a request that follows the snapshot, Raft looks for the
// previous entry only in the log, unless the log is empty. So this returns an empty entry with the
// snapshot's term for the entry right before the log.
func (l *snapshotLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if first, _ := l.FirstIndex(); first != index+1 {
		return err
	}
	list, _ := l.snapshots.List() // after an error the entry remains missing
	for _, meta := range list {
		if meta.Index == index {
			// A leader never sends it, because it lacks the entry before. Its checksum is wrong, so
			// that no follower would store it either.
			*entry = raft.Log{Index: index, Term: meta.Term, Type: raft.LogNoop, Extensions: []byte("snapshot")}
			return nil
		}
	}
	return err
}

// IsMonotonic implements raft.MonotonicLogStore for logs that do.
func (l *snapshotLog) IsMonotonic() bool { return isMonotonic(l.LogStore) }

// skipSnapshot answers a request with a snapshot whose last entry this node has already, and reports
// whether it did. Raft would delete the entries after the snapshot, but still report them as stored.
// skipSnapshot finds out whether the node has the entry by sending Raft an empty request that follows
// it. Only inbox.forward may call it, so that no entries arrive between that request and the snapshot.
func (in *inbox) skipSnapshot(rpc raft.RPC) bool {
	q, ok := rpc.Command.(*raft.InstallSnapshotRequest)
	if !ok {
		return false
	}
	answer := make(chan raft.RPCResponse, 1)
	in.deliver(raft.RPC{RespChan: answer, Command: &raft.AppendEntriesRequest{RPCHeader: q.RPCHeader,
		Term: q.Term, PrevLogEntry: q.LastLogIndex, PrevLogTerm: q.LastLogTerm}})
	select {
	case <-in.closing:
		return true
	case a := <-answer:
		has, ok := a.Response.(*raft.AppendEntriesResponse)
		if !ok || !has.Success {
			return false
		}
		_, err := io.Copy(io.Discard, rpc.Reader) // the next request on the connection follows the snapshot
		rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: has.RPCHeader, Term: has.Term, Success: true}, err)
		return true
	}
}
