package objects_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// node is a control node of the cluster "live", with a real state and a store in a directory.
type node struct {
	*state.Store
	t        *testing.T
	applying sync.Mutex
	follows  bool

	dir     string
	objects *objects.Store
	monitor *objects.Monitor
	cleaner *objects.Cleaner
}

func newNode(t *testing.T, logVersion uint32) *node {
	n := &node{Store: state.NewStore(state.Limits{}), t: t, dir: t.TempDir()}
	n.apply(state.Found{Cluster: "live"})
	n.apply(state.UseLogVersion{LogVersion: logVersion})
	n.apply(state.Register{Node: task.Node{ID: "a1", Capacity: task.Capacity{MilliCPU: 1000, Memory: 1 << 30}}})
	n.start()
	return n
}

// start forgets everything but the replicated state.
func (n *node) start() {
	log := slog.New(slog.DiscardHandler)
	box, err := seal.NewBox(make([]byte, seal.KeySize))
	n.must(err)
	n.objects = objects.NewStore(objects.Config{Seal: box, Open: func(url string) (objectstore.Store, error) { return connect.Open(url, "") }}, n.Snapshot)
	n.objects.Configure("file://"+strings.ReplaceAll(n.dir, "#", "%23"), 0)
	n.monitor, n.cleaner = objects.NewMonitor(n.objects, n, log), objects.NewCleaner(n.objects, n, log)
}

// copy returns the node of a cluster "drill" that is restored from a backup of this moment.
func (n *node) copy() *node {
	var backup, header bytes.Buffer
	var first ecsv1.SnapshotRecord
	n.must(n.Snapshot().Write(&backup), protodelim.UnmarshalFrom(&backup, &first))
	first.GetHeader().Cluster, first.GetHeader().CopyOf = "drill", "live"
	_, err := protodelim.MarshalTo(&header, &first)
	drill := &node{Store: state.NewStore(state.Limits{}), t: n.t, dir: n.dir}
	n.must(err, drill.Restore(io.MultiReader(&header, &backup)))
	drill.start()
	return drill
}

func (n *node) Leads() bool                { return !n.follows }
func (n *node) Sync(context.Context) error { return nil }

func (n *node) Propose(_ context.Context, cmd state.Command, _ string) (state.Outcome, error) {
	n.applying.Lock()
	defer n.applying.Unlock()
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{state.ToWire(cmd, time.Now())}})
	if err != nil {
		return state.Outcome{}, err
	}
	out, err := n.Apply(n.Snapshot().Index()+1, entry)
	if err != nil {
		return state.Outcome{}, err
	}
	return out[0], nil
}

func (n *node) Change(ctx context.Context, cmd state.Command, what string) error {
	out, err := n.Propose(ctx, cmd, what)
	return errors.Join(err, out.Err)
}

func (n *node) must(errs ...error) {
	n.t.Helper()
	if err := errors.Join(errs...); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) apply(cmd state.Command) {
	n.t.Helper()
	n.must(n.Change(n.t.Context(), cmd, ""))
}

func (n *node) check() error { return n.monitor.Check(n.t.Context()) }

const outputBytes = objectstore.BlockBytes + 5

func (n *node) place(id task.ID) {
	n.apply(state.Submit{Task: &task.Task{ID: id, Owner: "ann", Spec: task.Spec{Image: "i"}}})
	n.apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "a1", Epoch: n.Snapshot().Node("a1").Epoch}}})
}

// finish ends a task with output in the store.
func (n *node) finish(id task.ID) {
	folder, _ := n.objects.Folder(id)
	w := objectstore.NewUploader().Writer(n.t.Context(), "ann", folder, "stdout-a", 0)
	_, err := w.Write(make([]byte, outputBytes))
	n.must(err, w.Close())
	n.apply(state.Finish{AttemptID: n.Snapshot().Task(id).Live().AttemptID(id), Result: task.Result{Outcome: task.Exited, HasExit: true,
		Stdout: task.Stream{Bytes: outputBytes, Kept: outputBytes, Stored: "stdout-a"}}})
}

func (n *node) run(id task.ID) {
	n.must(n.check())
	n.place(id)
	n.finish(id)
}

func (n *node) read(id task.ID) error {
	folder, _ := n.objects.Folder(id)
	r := folder.Reader(n.t.Context(), "stdout-a", outputBytes, 0, outputBytes)
	defer r.Close()
	_, err := io.Copy(io.Discard, r)
	return err
}

func (n *node) wantIn(dir, want string) {
	n.t.Helper()
	entries, err := os.ReadDir(dir)
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	if got := strings.Join(names, " "); err != nil || got != want {
		n.t.Errorf("%s has %q and the error %v, want %q", dir, got, err, want)
	}
}
