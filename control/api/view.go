package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"time"

	"ecs/control/codec"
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

// stateView reads the replicated state on behalf of requests. It finds the tasks and nodes
// that they name, and asks the leader when this node's copy may be too old.
type stateView struct {
	Reader
	explainer Explainer
	log       *slog.Logger
}

// sync waits until this node's state is up to date. It fails without a leader.
func (v *stateView) sync(ctx context.Context) error {
	err := v.Sync(ctx)
	var refused *task.Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &refused), ctx.Err() != nil:
		return err
	}
	v.log.WarnContext(ctx, "cannot synchronize with the leader", "err", err)
	return refusal(api.CodeNoLeader, "this node can't read the current state now; try again or use another node")
}

// findTask finds a task that the caller may see. Before it returns that there is none, it
// synchronizes with the leader. It does the same for tasks of other keys, so that the
// response time does not reveal whether a task exists.
func (v *stateView) findTask(r *http.Request) (*task.Task, error) {
	id := task.ID(r.PathValue("id"))
	if !validCID(string(id)) { // task ids use the same characters
		return nil, codec.NoSuchTask()
	}
	if t := v.visibleTask(r, id); t != nil {
		return t, nil
	}
	if err := v.sync(r.Context()); err != nil {
		return nil, err
	}
	if t := v.visibleTask(r, id); t != nil {
		return t, nil
	}
	return nil, codec.NoSuchTask()
}

// findCurrentTask finds a task that the caller may see, as it was at some time after the request
// came. So a client that reads from another node than it wrote to sees its own changes.
// Finished tasks never change, so they need no synchronization.
func (v *stateView) findCurrentTask(r *http.Request) (*task.Task, error) {
	t, err := v.findTask(r)
	if err != nil || t.State == task.Finished {
		return t, err
	}
	if err := v.sync(r.Context()); err != nil {
		return nil, err
	}
	return v.findTask(r)
}

// findOwnTask finds a task of the caller. It does not find the tasks of others for
// operators, because only the owner may send input to a program.
func (v *stateView) findOwnTask(r *http.Request) (*task.Task, error) {
	t, err := v.findTask(r)
	if err == nil && t.Owner != exchangeOf(r).owner {
		return nil, codec.NoSuchTask()
	}
	return t, err
}

// visibleTask finds a task that the caller may see: its own, or any task for an operator.
func (v *stateView) visibleTask(r *http.Request, id task.ID) *task.Task {
	if t := v.Snapshot().Task(id); t != nil && (t.Owner == exchangeOf(r).owner || isOperator(r)) {
		return t
	}
	return nil
}

// explainTimeout limits how long an answer waits for the leader's explanation.
const explainTimeout = time.Second

// WhyPending implements stream.Tasks.
func (v *stateView) WhyPending(ctx context.Context, t *task.Task) (because string, position int) {
	if t.State != task.Pending {
		return "", 0
	}
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()
	because, position, err := v.explainer.Explain(ctx, t.ID)
	if err != nil {
		v.log.DebugContext(ctx, "no explanation", "task", t.ID, "err", err)
		return "", 0
	}
	return because, position
}

// findNode finds a node by id, or by name if only one node has that name. Before it
// returns that there is no such node, it synchronizes with the leader.
func (v *stateView) findNode(r *http.Request, name string) (*task.Node, error) {
	n, err := v.nodeNamed(name)
	if n != nil || err != nil {
		return n, err
	}
	if err := v.sync(r.Context()); err != nil {
		return nil, err
	}
	n, err = v.nodeNamed(name)
	if n == nil && err == nil {
		err = refusal(api.CodeNotFound, "there is no such node")
	}
	return n, err
}

func (v *stateView) nodeNamed(name string) (*task.Node, error) {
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
			return nil, badParameter("id", fmt.Sprintf("matches more than one node: %s and %s; use the id", found.ID, n.ID))
		}
		found = n
	}
	return found, nil
}

// findMember finds a control node or an agent by id or name.
func (v *stateView) findMember(r *http.Request, info ClusterInfo, name string) (id, role string, err error) {
	ids := controlsNamed(info, name)
	if len(ids) > 1 {
		return "", "", badParameter("id", fmt.Sprintf("matches more than one node: %s; use the id", strings.Join(ids, " and ")))
	}
	if len(ids) == 1 {
		id, role = ids[0], api.NodeControl
		// An agent and a control node on the same machine have the same name by default.
		if n, err := v.nodeNamed(name); id != name && (n != nil || err != nil) {
			return "", "", badParameter("id", fmt.Sprintf("matches more than one node: the control node %s and an agent; use the id (ecsctl: --role)", id))
		}
		return id, role, nil
	}
	n, err := v.findNode(r, name)
	if err != nil {
		return "", "", err
	}
	return string(n.ID), api.NodeAgent, nil
}

// controlsNamed returns the ids of the control nodes with the given id, name or Raft
// address. It also looks in the Raft configuration, because gossip forgets nodes that are
// down.
func controlsNamed(info ClusterInfo, name string) (ids []string) {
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
