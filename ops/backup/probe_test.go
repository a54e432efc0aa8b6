package backup

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// A probe that met the cluster's agents would disturb the cluster.
func TestAProbeFindsNoAgents(t *testing.T) {
	store := state.NewStore(state.Limits{})
	for i, id := range []task.NodeID{"a1", "a2"} {
		node := state.Register{Node: task.Node{ID: id, Name: string(id), GossipAddr: "10.0.0.7:7947", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}}
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(node, time.Now())}})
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
	store, term, err := load(&saved)
	if err != nil || term != 7 {
		t.Fatalf("got term %d, %v", term, err)
	}
	record, err := withoutAgents(store)
	if err != nil {
		t.Fatal(err)
	}
	restored := state.NewStore(state.Limits{})
	if err := restored.Restore(record); err != nil {
		t.Fatal(err)
	}
	agents := 0
	for n := range restored.Snapshot().Nodes() {
		agents++
		if n.Status != task.Left { // A control node gossips with every agent that has not left.
			t.Errorf("the probe would contact agent %s, which is %s", n.ID, n.Status)
		}
	}
	if agents != 2 {
		t.Errorf("got %d agents, want 2", agents)
	}
}

// The copy has the deliveries of the cluster, and ends its tasks in other ways than the cluster does.
func TestAProbeCallsNoWebhooks(t *testing.T) {
	t.Setenv("ECS_CONTROL_WEBHOOK_PAUSE", "false")
	err := runUntilReady(t.Context(), exec.CommandContext(t.Context(), "sh", "-c", "echo pause=$ECS_CONTROL_WEBHOOK_PAUSE"), t.TempDir())
	if err == nil || !strings.HasSuffix(err.Error(), "pause=true") {
		t.Errorf("got %v, want the output of a program with the setting", err)
	}
}

// After a restore, root copies the files to /etc/ecs, and the control node's user reads them.
func TestOnlyKeysOfABackupAreSecretFiles(t *testing.T) {
	dir := t.TempDir()
	want := map[string]fs.FileMode{"state.snapshot": 0o600, "etc/ca.key": 0o600, "etc/seal.key": 0o600, "etc/ca.crt": 0o644, "etc/control.cluster.yaml": 0o644}
	var files []File
	for name := range want {
		files = append(files, File{Name: name})
	}
	if err := Unpack(files, dir); err != nil {
		t.Fatal(err)
	}
	for name, mode := range want {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode() != mode {
			t.Errorf("%s: got %v, %v, want %v", name, info.Mode(), err, mode)
		}
	}
}

// The copy would delete the stored results of all tasks that are newer than the backup.
func TestAProbeGetsNoObjectStore(t *testing.T) {
	const store = "file:///results-of-the-real-cluster"
	t.Setenv("ECS_CONTROL_OBJECT_STORE", store)
	t.Setenv("ECS_CONTROL_CONFIG", "control.yaml")
	dir := t.TempDir()
	if _, err := clusterfiles.Init(filepath.Join(dir, Config), "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	var snapshot bytes.Buffer
	if err := state.NewStore(state.Limits{}).Snapshot().Archive(&snapshot, 1); err != nil {
		t.Fatal(err)
	}
	files := []File{{State, snapshot.Bytes()}}
	for _, name := range []string{"control.cluster.yaml", "node.cluster.yaml"} {
		files = append(files, File{Config + "/" + name, []byte("object_store: " + store)})
	}
	for _, name := range []string{clusterfiles.CACert, clusterfiles.CAKey} {
		data, err := os.ReadFile(filepath.Join(dir, Config, name))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, File{Config + "/" + name, data})
	}
	// The program prints, in one line, all that a control node takes its settings from.
	const script = `#!/bin/sh
{
	echo "$@"
	env | grep ^ECS_
	while [ "$1" != --cert ]; do shift || exit; done
	cat "${2%.crt}.cluster.yaml" 2>/dev/null
} | tr '\n' ' '`
	program := filepath.Join(dir, "ecs-control")
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := Probe(t.Context(), program, files)
	if err == nil || !strings.Contains(err.Error(), "--cert") {
		t.Fatalf("got %v, want the output of the program", err)
	}
	for _, forbidden := range []string{store, "--config", "ECS_CONTROL_CONFIG"} {
		if strings.Contains(err.Error(), forbidden) {
			t.Errorf("the control node gets %s: %v", forbidden, err)
		}
	}
}
