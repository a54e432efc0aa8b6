package backups

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/backupfile"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
)

// directory is a store in memory that reports a capacity.
type directory struct {
	storetest.Memory
	space objectstore.Space
}

func (d *directory) Space(context.Context) (objectstore.Space, error) { return d.space, nil }

// node is the only control node of the cluster "live", with a real state.
type node struct {
	*state.Store
	*Service
	t        *testing.T
	applying sync.Mutex
	follows  bool
	dir      directory
}

func newNode(t *testing.T, logVersion uint32) *node {
	n := &node{Store: state.NewStore(state.Limits{}), t: t}
	n.apply(state.Found{Cluster: "live"})
	n.apply(state.UseLogVersion{LogVersion: logVersion})
	key, _, err := backupfile.NewKey()
	n.must(err)
	log := slog.New(slog.DiscardHandler)
	store := objects.NewStore(objects.Config{Store: &n.dir, URL: "file:///store"}, n.Snapshot)
	n.Service = New(Config{
		State: n, Store: store, Monitor: objects.NewMonitor(store, n, log), Log: log,
		Policy: func() Policy { return Policy{Key: key, Interval: DefaultInterval, Days: DefaultDays} },
		Term:   func() uint64 { return 1 },
		Keys:   func() backupfile.Keys { return backupfile.Keys{} },
	})
	return n
}

func (n *node) Leads() bool                { return !n.follows }
func (n *node) Sync(context.Context) error { return nil }

func (n *node) Propose(_ context.Context, cmd state.Command, _ string) (state.Outcome, error) {
	n.applying.Lock()
	defer n.applying.Unlock()
	command := state.ToWire(cmd, time.Now())
	state.Stamp(command, n.Snapshot().LogVersion())
	entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{command}})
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

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) apply(cmd state.Command) {
	n.t.Helper()
	n.must(n.Change(n.t.Context(), cmd, ""))
}

// backUp makes a backup, and returns its ID.
func (n *node) backUp() string {
	n.t.Helper()
	made, err := n.Take(n.t.Context())
	n.must(err)
	return made.ID
}

// flipByte changes the last object of a backup. A second call undoes that.
func (n *node) flipByte(id string) {
	last := ""
	for _, name := range n.dir.Names() {
		if strings.HasPrefix(name, "live/"+id+"/") {
			last = max(last, name)
		}
	}
	n.dir.Change(last, func(data []byte) []byte {
		data[0] ^= 1
		return data
	})
}

// runFor lets the node make the backups that are due, for some time of a synctest bubble.
func (n *node) runFor(d time.Duration) {
	ctx, cancel := context.WithTimeout(n.t.Context(), d)
	defer cancel()
	_ = n.Run(ctx) // it ends with ctx
}

// submitBatch adds a batch with one item, which never starts.
func (n *node) submitBatch(id task.ID) {
	template := &task.Task{ID: id, Owner: "ann", Spec: task.Spec{Image: "i"}}
	batch := &state.Batch{Template: template, Items: 1, Parallel: 1, PieceCount: 1}
	n.apply(state.StoreBatch{ID: id, Pieces: []state.Piece{{}}, Begin: batch})
}
