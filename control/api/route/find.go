package route

import (
	"fmt"
	"slices"
	"strings"

	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// View finds the tasks and nodes that requests name. It asks the leader when this node's copy of the state may be too old.
type View struct {
	*view.View
	Audit *Auditor
}

// FindTask finds a task that the caller may see: its own, or any task for an operator. The audit log records the latter.
func (v *View) FindTask(r *Request, id string) (*task.Task, error) {
	t, err := v.findVisible(r, id)
	if err == nil {
		v.Audit.Read(r, t.Owner, "task", id)
	}
	return t, err
}

// findVisible synchronizes with the leader before it reports that a task does not exist. It also synchronizes if the task
// belongs to another owner, so that the response time does not reveal whether the task exists.
func (v *View) findVisible(r *Request, id string) (*task.Task, error) {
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

// FindOwnTask finds a task of the caller. It does not find the tasks of others for
// operators, because only the owner may send input to a program.
func (v *View) FindOwnTask(r *Request, id string) (*task.Task, error) {
	t, err := v.findVisible(r, id)
	if err == nil && t.Owner != r.Caller.Owner {
		return nil, codec.NoSuchTask()
	}
	return t, err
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
	return (s.Owner == history.AllOwners || s.Owner == owner) && (s.Key == "" || access.Covers(s.Key, submittedBy))
}
