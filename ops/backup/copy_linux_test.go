package backup

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// copyTo makes a copy of a cluster with one agent and a rotated gossip key.
func copyTo(t *testing.T, dataDir string) error {
	t.Helper()
	store := state.NewStore(state.Limits{})
	for i, cmd := range []state.Command{
		state.Found{Cluster: "original"},
		state.Register{Node: task.Node{ID: "a1", Name: "a1", GossipAddr: "127.0.0.7:7947", OutputAddr: "127.0.0.7:7450", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}},
		state.RotateGossipKey{Old: state.GossipKey{ID: "old", Sealed: []byte("1")}, New: state.GossipKey{ID: "new", Sealed: []byte("2")}},
	} {
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
		if err != nil {
			t.Fatal(err)
		}
		if out, err := store.Apply(uint64(i)+1, entry); err != nil || out[0].Err != nil {
			t.Fatal(out, err)
		}
	}
	var saved bytes.Buffer
	if err := store.Snapshot().Archive(&saved, 7); err != nil {
		t.Fatal(err)
	}
	contents, err := ReadSnapshot(&saved)
	if err != nil {
		t.Fatal(err)
	}
	_, err = Copy(dataDir, "127.0.0.1:7449", contents, slog.New(slog.DiscardHandler))
	return err
}

func TestACopyIsASeparateCluster(t *testing.T) {
	dir := t.TempDir()
	if err := copyTo(t, dir); err != nil {
		t.Fatal(err)
	}
	files, isCopy := clusterfiles.OfCopy(dir)
	if _, err := pki.LoadNode(files.CA, files.Cert, files.Key); err != nil || !isCopy {
		t.Errorf("got %v, %v, want the certificate of a copy", isCopy, err)
	}
	if _, err := node.OpenDataDir(dir, "c1"); err == nil {
		t.Error("a node of the original can use the copy's data")
	}
	// Recover reads the state from the disk, and says at which index it has written it again.
	id, _ := NodeIn(dir)
	made, err := replica.Recover(filepath.Join(dir, "raft"), id, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	sn, _, err := replica.Replay(filepath.Join(dir, "raft"), made.Index)
	if err != nil {
		t.Fatal(err)
	}
	if sn.Cluster() == "original" || sn.CopyOf() != "original" || sn.LogVersion() < state.LogVersionCopies || sn.GossipKeys() != nil {
		t.Errorf("got cluster %s, a copy of %q, with log version %d and gossip keys %v", sn.Cluster(), sn.CopyOf(), sn.LogVersion(), sn.GossipKeys())
	}
	if n := sn.Node("a1"); n.Status != task.Left || n.GossipAddr != "" || n.OutputAddr != "" {
		t.Errorf("the copy would contact %+v", n)
	}
}

func TestACopyLeavesTheDataOfANodeAlone(t *testing.T) {
	for _, name := range []string{"node-id", "raft", "peers", clusterfiles.CAKey} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		err := copyTo(t, dir)
		if left, _ := os.ReadDir(dir); err == nil || !strings.Contains(err.Error(), "--data-dir") || len(left) != 1 {
			t.Errorf("beside %s: got %v and the files %v, want a refusal", name, err, left)
		}
	}
}
