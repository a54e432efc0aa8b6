package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"ecs/control/replica/storage"
	"ecs/control/state"
	"ecs/internal/wait"
)

const runbook = "(runbook: The data of a control node is damaged)"

// admitWithin is how long a node with damaged data waits for a leader that admits it.
const admitWithin = 30 * time.Second

// IsDamage reports whether err says that this node's data is damaged.
func IsDamage(err error) bool {
	_, ok := errors.AsType[*storage.Damage](err)
	return ok
}

// files opens a node's stores on disk, and replaces them if they are damaged.
//
// Damaged files stay where they are until the leader has admitted the node as one without data.
// That needs a commit, so it proves that an intact majority exists. Without one, the files may be
// the best copy that is left, and an operator has to decide.
type files struct {
	dir      atomic.Pointer[storage.Dir]    // set while the directory is locked
	damage   atomic.Pointer[storage.Damage] // set while the node waits for its admission
	admitted chan state.IncarnationID       // has room for one
	stores   *storage.Stores
}

// open returns cfg.Stores if that is set, and otherwise the stores in cfg.Dir. If those are damaged, it calls waiting, and returns empty
// stores and the leader's incarnation once the node was admitted. close must be called in any case.
func (f *files) open(ctx context.Context, cfg *Config, fail func(error), waiting func()) (*Stores, *state.IncarnationID, error) {
	if cfg.Stores != nil {
		return new(*cfg.Stores), nil, nil
	}
	dir, err := storage.Lock(cfg.Dir, storage.Options{Log: cfg.Logger, RaftLog: newHCLogger(cfg.Logger), Fail: fail, SegmentSize: cfg.SegmentSize})
	if err != nil {
		return nil, nil, err
	}
	f.dir.Store(dir)
	if err := dir.CheckSpace(); err != nil {
		return nil, nil, err
	}
	var admission *state.IncarnationID
	f.stores, err = dir.Open()
	if damage, ok := errors.AsType[*storage.Damage](err); ok {
		cfg.Logger.Error("this control node's data is damaged; it asks the leader for a new copy", "err", damage)
		f.damage.Store(damage)
		waiting()
		if admission, err = f.awaitAdmission(ctx, damage); err != nil {
			return nil, nil, err
		}
		f.stores, err = dir.Replace(damage)
	}
	if err != nil {
		return nil, nil, err
	}
	return storesOf(f.stores), admission, nil
}

func (f *files) awaitAdmission(ctx context.Context, damage *storage.Damage) (*state.IncarnationID, error) {
	select {
	case id := <-f.admitted:
		return &id, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-time.After(admitWithin):
		return nil, fmt.Errorf("%w. This node can't heal, because it found no intact majority of the control nodes within %v. "+
			"It has kept its log and snapshots %s", damage, admitWithin, runbook)
	}
}

// admit passes the leader's admission to open.
func (f *files) admit(id state.IncarnationID) {
	select {
	case f.admitted <- id:
	default: // the node was admitted already
	}
}

// syncLength waits until the disk knows how long the log is.
func (f *files) syncLength() error { return f.stores.SyncLength() }

func (f *files) close() (err error) {
	if f.stores != nil {
		err = f.stores.Close()
	}
	if dir := f.dir.Swap(nil); dir != nil {
		err = errors.Join(err, dir.Unlock())
	}
	return err
}

// Damage returns what is wrong with this node's data while it waits for Admit, and nil otherwise.
// Such a node is Ready, but Raft does not run on it. It must never form a cluster.
func (n *Node) Damage() error {
	if damage := n.files.damage.Load(); damage != nil && !wait.IsClosed(n.started) {
		return damage
	}
	return nil
}

// Condemn stops this node because its state is wrong although its files are well-formed. At its
// next start it heals like a node with damaged files.
func (n *Node) Condemn(problem string) {
	damage := &storage.Damage{Path: n.cfg.Dir, Problem: problem}
	var err error
	if dir := n.files.dir.Load(); dir != nil {
		err = dir.Condemn(damage)
	}
	n.failure.report(errors.Join(damage, err))
}

// SetAside returns the damaged files that this node has replaced, until an operator deletes them.
func (n *Node) SetAside() (storage.SetAside, bool) {
	if n.cfg.Stores != nil {
		return storage.SetAside{}, false
	}
	return storage.FindSetAside(n.cfg.Dir)
}
