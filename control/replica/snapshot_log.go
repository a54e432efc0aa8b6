package replica

import (
	"errors"

	"github.com/hashicorp/raft"
)

// snapshotLog lets a follower survive requests that arrive twice after it has received a snapshot.
// That happens when an answer is lost, and when a node heals: the leader removes and adds it, and
// for a moment sends to it from two goroutines. With Raft alone, such a follower refuses all
// further entries, and finally panics.
type snapshotLog struct {
	raft.LogStore
	snapshots raft.SnapshotStore
}

// GetLog implements raft.LogStore. For a request that follows the snapshot, Raft looks for the
// previous entry only in the log, unless the log is empty. So this returns a stand-in with the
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
			*entry = raft.Log{Index: index, Term: meta.Term, Type: raft.LogNoop, Extensions: []byte("stand-in")}
			return nil
		}
	}
	return err
}

// IsMonotonic implements raft.MonotonicLogStore. Raft asks when it has received a snapshot, and
// deletes the whole log if the answer is yes, although it still believes in the log's last entry.
// A log that continues the snapshot needs no gap, so the answer is then no.
func (l *snapshotLog) IsMonotonic() bool {
	m, ok := l.LogStore.(raft.MonotonicLogStore)
	return ok && m.IsMonotonic() && !l.continuesSnapshot()
}

func (l *snapshotLog) continuesSnapshot() bool {
	list, err := l.snapshots.List() // the newest first
	if err != nil || len(list) == 0 {
		return false
	}
	var entry raft.Log
	return l.GetLog(list[0].Index, &entry) == nil && entry.Term == list[0].Term
}
