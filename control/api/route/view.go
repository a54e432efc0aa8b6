package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Reader reads the replicated state as this node has it.
type Reader interface {
	Snapshot() *state.Snapshot
	// Sync waits until Snapshot includes everything that was committed before the call.
	Sync(ctx context.Context) error
	// CatchUp waits until Snapshot includes the log entry with this index.
	CatchUp(ctx context.Context, index uint64) error
}

// Explainer reports why a pending task waits, and its position in the queue.
type Explainer interface {
	Explain(ctx context.Context, id task.ID) (because string, position int, err error)
}

// View reads the replicated state on behalf of requests. It finds the tasks and nodes
// that they name, and asks the leader when this node's copy may be too old.
type View struct {
	Reader
	Explainer Explainer
	Batches   *batch.Service
	CanGrow   func() bool     // reports whether a scaler can add a machine now
	Stopping  <-chan struct{} // closed when the node shuts down
	Log       *slog.Logger
}

// Sync waits until this node's state is up to date. It fails without a leader.
func (v *View) Sync(ctx context.Context) error {
	err := v.Reader.Sync(ctx)
	if err == nil || errors.As(err, new(*task.Error)) || ctx.Err() != nil {
		return err
	}
	v.Log.WarnContext(ctx, "cannot synchronize with the leader", "err", err)
	return Refusal(api.CodeNoLeader, "this node can't read the current state now; try again or use another node")
}

// FindTask finds a task that the caller may see: its own, or any task for an operator. Before it reports that a task does
// not exist, it synchronizes with the leader. It also synchronizes if the task belongs to another owner, so that the
// response time does not reveal whether the task exists.
func (v *View) FindTask(r *Request, id string) (*task.Task, error) {
	for synced := false; ; synced = true {
		sn := v.Snapshot()
		if t := sn.Task(task.ID(id)); t != nil && r.MaySee(t) {
			return t, nil
		}
		if b, _ := sn.MovedItem(task.ID(id)); b != nil && r.MaySee(b.Template) {
			t, _, err := v.WatchTask(r.Context(), task.ID(id))
			return t, err
		}
		if synced || !ValidID(id) {
			return nil, codec.NoSuchTask()
		}
		if err := v.Sync(r.Context()); err != nil {
			return nil, err
		}
	}
}

// MaySee reports whether the caller owns a task, or the template of a batch, or is an operator.
func (r *Request) MaySee(t *task.Task) bool { return t.Owner == r.Caller.Owner || r.IsOperator() }

// WatchTask returns a task and a channel that closes when it changes. It also finds an item whose record has moved
// to the object store, which takes requests to that store. The channel is nil then.
// The error is codec.NoSuchTask, or that of batch.Records.Get.
func (v *View) WatchTask(ctx context.Context, id task.ID) (t *task.Task, changed <-chan struct{}, err error) {
	sn := v.Snapshot()
	if t, changed = sn.WatchTask(id); t != nil {
		return t, changed, nil
	}
	if b, end := sn.MovedItem(id); b != nil {
		t, err = v.Batches.Records().Get(ctx, b, end)
	}
	if t == nil && err == nil {
		err = codec.NoSuchTask()
	}
	return t, nil, err
}

// FindOwnTask finds a task of the caller. It does not find the tasks of others for
// operators, because only the owner may send input to a program.
func (v *View) FindOwnTask(r *Request, id string) (*task.Task, error) {
	t, err := v.FindTask(r, id)
	if err == nil && t.Owner != r.Caller.Owner {
		return nil, codec.NoSuchTask()
	}
	return t, err
}

// Wait holds the options of Await. With the zero value, Await gives up only when its context ends or this node shuts down.
type Wait struct {
	Until time.Time
	// Every is how often the condition is checked although nothing has changed; 0 is never.
	Every time.Duration
	// ThroughShutdown continues the wait while this node shuts down. It is for callers who can't resume at another node.
	ThroughShutdown bool
}

var (
	// ErrTimeUp means that a wait has reached Wait.Until.
	ErrTimeUp = errors.New("the time for waiting is over")
	// ErrShuttingDown ends the waits of a node that shuts down. Await joins it with the problem for the caller.
	ErrShuttingDown = errors.New("this node is shutting down; use another one")
)

// GaveUp reports whether a wait has ended with ErrTimeUp or ErrShuttingDown. A long poll then answers with what it has.
func GaveUp(err error) bool { return errors.Is(err, ErrTimeUp) || errors.Is(err, ErrShuttingDown) }

// Await calls check repeatedly until check reports that the wait is over. Between calls, it waits on the channel that
// check has returned. The error is ErrTimeUp, ErrShuttingDown or ctx.Err().
func (v *View) Await(ctx context.Context, how Wait, check func() (changed <-chan struct{}, over bool)) error {
	var due <-chan time.Time
	if !how.Until.IsZero() {
		due = time.After(time.Until(how.Until))
	}
	stopping, ticks := v.Stopping, time.Tick(how.Every)
	if how.ThroughShutdown {
		stopping = nil
	}
	for changed, over := check(); !over; changed, over = check() {
		select {
		case <-changed:
		case <-ticks:
		case <-due:
			return ErrTimeUp
		case <-stopping:
			return errors.Join(ErrShuttingDown, &api.Problem{Code: api.CodeBusy, Detail: ErrShuttingDown.Error()})
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// AwaitTask waits until a task has finished, or until wanted is true for it. wanted may be nil. AwaitTask
// returns the latest version of the task, even together with an error from Await. If the task has been
// deleted, it returns nil and a not-found error.
func (v *View) AwaitTask(ctx context.Context, t *task.Task, how Wait, wanted func(*task.Task) bool) (*task.Task, error) {
	if t.State == task.Finished {
		return t, nil
	}
	var missing error
	err := v.Await(ctx, how, func() (<-chan struct{}, bool) {
		now, changed := v.Snapshot().WatchTask(t.ID)
		if now != nil {
			t = now
		} else if v.CatchUp(ctx, state.AcceptedAt(t)) == nil { // the task may be committed but not yet applied on this node
			t, changed, missing = v.WatchTask(ctx, t.ID)
		}
		return changed, t == nil || t.State == task.Finished || wanted != nil && wanted(t)
	})
	return t, cmp.Or(missing, err)
}

// Outlook estimates whether capacity will become available for a pending task. It may scan all running tasks.
func (v *View) Outlook(t *task.Task) place.Outlook {
	return place.OutlookOf(v.Snapshot(), t, v.CanGrow())
}

// explainTimeout limits how long an answer waits for the leader's explanation.
const explainTimeout = time.Second

// WhyPending returns why a task waits for a node, and its position in the queue. It returns nothing if the leader does not answer.
func (v *View) WhyPending(ctx context.Context, t *task.Task) (because string, position int) {
	if t.State != task.Pending {
		return "", 0
	}
	if t.Paused != nil {
		return t.Paused.Explain(), 0
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	because, position, err := v.Explainer.Explain(ctx, t.ID)
	if err != nil {
		v.Log.DebugContext(ctx, "no explanation", "task", t.ID, "err", err)
		return "", 0
	}
	return because, position
}

// FindNode finds a node by id, or by name if only one node has that name. Before it
// returns that there is no such node, it synchronizes with the leader.
func (v *View) FindNode(r *Request, name string) (*task.Node, error) {
	n, err := v.nodeNamed(name)
	if n != nil || err != nil {
		return n, err
	}
	if err := v.Sync(r.Context()); err != nil {
		return nil, err
	}
	n, err = v.nodeNamed(name)
	if n == nil && err == nil {
		err = Refusal(api.CodeNotFound, "there is no such node")
	}
	return n, err
}

func (v *View) nodeNamed(name string) (*task.Node, error) {
	sn := v.Snapshot()
	if n := sn.Node(task.NodeID(name)); n != nil {
		return n, nil
	}
	var found *task.Node
	for n := range sn.Nodes() {
		if n.Name != name || n.Status == task.Left {
			continue
		}
		if found != nil {
			return nil, BadParameter("id", fmt.Sprintf("matches more than one node: %s and %s; use the id", found.ID, n.ID))
		}
		found = n
	}
	return found, nil
}

// FindMember finds a control node or an agent by id or name.
func (v *View) FindMember(r *Request, info api.Cluster, name string) (id, role string, err error) {
	ids := controlsNamed(info, name)
	if len(ids) > 1 {
		return "", "", BadParameter("id", fmt.Sprintf("matches more than one node: %s; use the id", strings.Join(ids, " and ")))
	}
	if len(ids) == 1 {
		id, role = ids[0], api.NodeControl
		// An agent and a control node on the same machine have the same name by default.
		if n, err := v.nodeNamed(name); id != name && (n != nil || err != nil) {
			return "", "", BadParameter("id", fmt.Sprintf("matches more than one node: the control node %s and an agent; use the id (ecsctl: --role)", id))
		}
		return id, role, nil
	}
	n, err := v.FindNode(r, name)
	if err != nil {
		return "", "", err
	}
	return string(n.ID), api.NodeAgent, nil
}

// controlsNamed returns the ids of the control nodes with the given id, name or Raft
// address. It also looks in the Raft configuration, because gossip forgets nodes that are
// down.
func controlsNamed(info api.Cluster, name string) (ids []string) {
	for _, v := range info.Voters {
		if v.ID == name {
			return []string{name}
		}
		if v.Name == name || v.Addr == name {
			ids = append(ids, v.ID)
		}
	}
	for _, m := range info.Members {
		if m.Role == api.NodeControl && (m.Name == name || m.ID == name) && !slices.Contains(ids, m.ID) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Selection says whose tasks, batches or webhooks a request is about.
type Selection struct {
	Owner string // may be history.AllOwners
	Key   string // if the owner is a team: only what this key has submitted; empty: everything
}

// Select parses ?owner like Request.ListedOwner, but also accepts one key of a team.
func (v *View) Select(r *Request, what string) (s Selection, err error) {
	name := r.Query.Get("owner")
	if k := v.Snapshot().Key(name); k != nil && k.Team != "" {
		name, s.Key = k.Owner(), k.ID
	}
	s.Owner, err = r.ListedOwner(name, what)
	return s, err
}

// Has reports whether the selection includes an item that belongs to owner and was submitted by the key submittedBy.
func (s Selection) Has(owner, submittedBy string) bool {
	return (s.Owner == history.AllOwners || s.Owner == owner) && (s.Key == "" || s.Key == submittedBy)
}
