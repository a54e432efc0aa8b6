package api

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// filter selects the tasks for a list.
type filter struct {
	whose  selection
	states map[task.State]bool // empty: any
	labels []label             // all of them must match
	failed *bool               // nil: either
	image  string              // empty: any
	nodes  []task.NodeID       // an attempt must have been on one of them; empty: any
	batch  task.ID             // empty: any
	limit  int
	before uint64 // only tasks with a lower Seq; 0: start with the newest
}

type label struct {
	key, value string
	any        bool // with any value
}

func filterOf(q url.Values, sn *state.Snapshot) (filter, error) {
	f := filter{states: make(map[task.State]bool), image: q.Get("image"), batch: task.ID(q.Get("batch"))}
	if name := q.Get("node"); name != "" {
		f.nodes = nodesCalled(sn, name)
	}
	for _, names := range q["state"] {
		for name := range strings.SplitSeq(names, ",") {
			s, ok := task.ParseState(name)
			if !ok {
				return f, badParameter("state", "must be pending, assigned, running or finished")
			}
			f.states[s] = true
		}
	}
	for _, text := range q["label"] {
		key, value, exact := strings.Cut(text, "=")
		if key == "" {
			return f, badParameter("label", "must be key=value, or key alone")
		}
		f.labels = append(f.labels, label{key: key, value: value, any: !exact})
	}
	failed, err := boolOf(q, "failed")
	if err != nil {
		return f, err
	}
	if q.Get("failed") != "" {
		f.failed = &failed
	}
	if f.limit, err = limitOf(q, api.DefaultList, api.MaxList); err != nil {
		return f, err
	}
	if text := q.Get("cursor"); text != "" {
		seq, err := strconv.ParseUint(text, 36, 64)
		if err != nil || seq == 0 {
			return f, badParameter("cursor", "is not a valid cursor; use next_cursor from the previous page")
		}
		f.before = seq
	}
	return f, nil
}

func (f *filter) matches(t *task.Task) bool {
	switch {
	case !f.whose.has(t.Owner, t.SubmittedBy),
		len(f.states) > 0 && !f.states[t.State],
		f.failed != nil && *f.failed != t.Failed(),
		f.image != "" && !f.matchesImage(t.Spec.Image),
		f.nodes != nil && !slices.ContainsFunc(t.Attempts, f.matchesNode),
		f.batch != "" && t.Batch != f.batch:
		return false
	}
	for _, l := range f.labels {
		value, there := t.Spec.Labels[l.key]
		if !there || !l.any && value != l.value {
			return false
		}
	}
	return true
}

func (f *filter) matchesImage(image string) bool {
	name, version := task.SplitImage(image)
	wantedName, wantedVersion := task.SplitImage(f.image)
	return name == wantedName && (wantedVersion == "" || version == wantedVersion)
}

func (f *filter) matchesNode(a task.Attempt) bool { return slices.Contains(f.nodes, a.Node) }

// traits returns what all matching tasks have.
func (f *filter) traits() (all []state.Traits) {
	if f.failed != nil && *f.failed {
		all = append(all, state.TraitFailed)
	}
	if f.image != "" {
		all = append(all, state.TraitImage(f.image))
	}
	if len(f.nodes) == 1 {
		all = append(all, state.TraitNode(f.nodes[0]))
	}
	if f.batch != "" {
		all = append(all, state.TraitBatch(f.batch))
	}
	for _, l := range f.labels {
		all = append(all, state.TraitLabel(l.key, l.value))
	}
	return all
}

// nodesCalled returns the ids of the nodes with that name. If there is none, it takes the name for an
// id, because tasks outlive the cluster's knowledge of their nodes.
func nodesCalled(sn *state.Snapshot, name string) (ids []task.NodeID) {
	for n := range sn.Nodes() {
		if n.Name == name || string(n.ID) == name {
			ids = append(ids, n.ID)
		}
	}
	if ids == nil {
		return []task.NodeID{task.NodeID(name)}
	}
	return ids
}
