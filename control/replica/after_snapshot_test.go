package replica

import (
	"bytes"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"ecs/control/state"
	"ecs/internal/pki"
)

// The test is the leader of a follower with a real log.
func TestRepeatedRequestsAfterASnapshotDoNoHarm(t *testing.T) {
	const snapshotAt, term = 50, 3
	follower := unbootstrapped(t, 1)[0]
	l := listen(t)
	stream := &gate{StreamLayer: NewTLSStream(l, l.Addr().String(), nil, follower.cert.DialFunc(pki.RoleControl)), store: state.NewStore(state.Limits{})}
	leader := newTransport("leader", stream, Timing{RPCTimeout: time.Minute}, newHCLogger(logger(t, "leader")),
		func(uint64) bool { return true }, nil)
	leader.awaitDisk = func(uint64, <-chan struct{}) error { return nil }
	defer leader.closeAll()
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("leader"), Addr: []byte(l.Addr().String())}
	id, addr := raft.ServerID(follower.id), raft.ServerAddress(follower.addr)

	install := func() {
		t.Helper()
		var content bytes.Buffer
		if err := state.NewStore(state.Limits{}).Snapshot().Write(&content); err != nil {
			t.Fatal(err)
		}
		var answer raft.InstallSnapshotResponse
		err := leader.InstallSnapshot(id, addr, &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: raft.SnapshotVersionMax, Term: term,
			LastLogIndex: snapshotAt, LastLogTerm: term, Size: int64(content.Len()), ConfigurationIndex: 1,
			Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "leader", Address: "leader:1"}}})}, &answer, &content)
		if err != nil || !answer.Success {
			t.Fatalf("the snapshot was refused: %v", err)
		}
	}
	send := func(index, commit uint64) {
		t.Helper()
		var answer raft.AppendEntriesResponse
		err := leader.AppendEntries(id, addr, &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: index - 1, PrevLogTerm: term,
			Entries: []*raft.Log{{Index: index, Term: term}}, LeaderCommitIndex: commit}, &answer)
		if err != nil || !answer.Success {
			t.Fatalf("entry %d was refused: %v", index, err)
		}
	}
	install()
	send(snapshotAt+1, 0)
	send(snapshotAt+1, snapshotAt+1)
	if err := follower.node.WaitApplied(t.Context(), snapshotAt+1); err != nil {
		t.Fatal(err)
	}
	install()
	if got := follower.store.Snapshot().Index(); got != snapshotAt+1 {
		t.Errorf("the second snapshot has set the state back to entry %d", got)
	}
	send(snapshotAt+2, snapshotAt+2)
	if err := follower.node.WaitApplied(t.Context(), snapshotAt+2); err != nil {
		t.Error(err)
	}
}
