package tasks

import (
	"cmp"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"ecs/control/api/route"
	"ecs/control/codec"
	"ecs/control/observe/history"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// maxScanned is how many tasks are examined for one page of a list. Reading a
	// finished task takes a few microseconds.
	maxScanned = 2000
	// maxLive is how many unfinished tasks may be examined for one page, which takes some
	// milliseconds.
	maxLive = 20_000
	// maxReadBytes limits the stored size of the examined tasks, except the last one.
	maxReadBytes = 16 << 20
)

// list serves GET /v2/tasks: the caller's own tasks, newest first. Operators can also
// list the tasks of another key or of all keys.
func (h *Resource) list(w http.ResponseWriter, r *route.Request) error {
	f, err := filterOf(r, h.State.Snapshot())
	if err != nil {
		return err
	}
	if f.whose, err = h.State.Select(r, "tasks"); err != nil {
		return err
	}
	page := api.TaskList{Tasks: make([]api.Task, 0, min(f.limit, api.DefaultList))}
	examined, passed, last := 0, 0, uint64(0)
	read, size := int64(0), int64(0)
	starting := make(map[int]*task.Task) // by their place on the page
	for t := range h.tasksOf(f) {
		if len(page.Tasks) == f.limit || examined == maxScanned || read > maxReadBytes || size > route.MaxPageBytes {
			page.Next = strconv.FormatUint(last, 36)
			break
		}
		last = t.Seq
		if t.State != task.Finished && passed < maxLive && !f.matches(t) {
			// Skipping unfinished tasks is cheap. If they counted against maxScanned, a long
			// queue would hide older matches.
			passed++
			continue
		}
		examined++
		cost := state.Size(t)
		read += cost
		if f.matches(t) {
			size += cost
			if t.State == task.Assigned {
				starting[len(page.Tasks)] = t
			}
			page.Tasks = append(page.Tasks, codec.RenderWithTimes(t, h.State.Snapshot()))
		}
	}
	var asking sync.WaitGroup // all at once, so that the delays of silent agents do not add up
	for i, t := range starting {
		asking.Go(func() { page.Tasks[i].ImageProgress = h.State.ImageProgress(r.Context(), t) })
	}
	asking.Wait()
	return route.WriteJSON(w, http.StatusOK, page)
}

// tasksOf returns the candidate tasks of the filter's owner, newest first. It leaves out non-matching tasks only where it
// can do so cheaply, so the caller must still apply the filter to each task.
func (h *Resource) tasksOf(f filter) iter.Seq[*task.Task] {
	sn, owner := h.State.Snapshot(), f.whose.Owner
	n := sn.Counts()
	few := n.Pending+n.BackingOff+n.Live <= maxScanned && n.Paused <= maxLive // the counts include the tasks of all owners
	switch {
	case len(f.states) == 0 && !f.paused || f.states[task.Finished]:
	case !f.states[task.Pending] && !f.paused && n.Live <= maxLive:
		return newestFirst(sn.Live(), f)
	case few:
		return newestFirst(sn.Unfinished(), f)
	}
	if owner == history.AllOwners {
		return sn.Newest(f.before, f.traits()...)
	}
	return sn.NewestOf(owner, f.before, f.traits()...)
}

// newestFirst returns those of the given tasks that match the filter, newest first.
func newestFirst(tasks iter.Seq[*task.Task], f filter) iter.Seq[*task.Task] {
	var found []*task.Task
	for t := range tasks {
		if (f.before == 0 || t.Seq < f.before) && f.matches(t) {
			found = append(found, t)
		}
	}
	slices.SortFunc(found, func(a, b *task.Task) int { return cmp.Compare(b.Seq, a.Seq) })
	return slices.Values(found)
}

// filter selects the tasks for a list.
type filter struct {
	whose  route.Selection
	states map[task.State]bool // empty: any, unless paused is set
	paused bool                // also the paused tasks
	labels []label             // all of them must match
	failed *bool               // nil: either
	image  string              // empty: any
	nodes  []task.NodeID       // an attempt must have been on one of them; empty: any
	batch  task.ID             // empty: any
	since  time.Time           // the task must not have finished before this time; zero: any
	until  time.Time           // the task must have been submitted before this time; zero: any
	limit  int
	before uint64 // only tasks with a lower Seq; 0: start with the newest
}

type label struct {
	key, value string
	any        bool // with any value
}

func filterOf(r *route.Request, sn *state.Snapshot) (filter, error) {
	f := filter{states: make(map[task.State]bool), image: r.Query.Get("image"), batch: task.ID(r.Query.Get("batch"))}
	if name := r.Query.Get("node"); name != "" {
		f.nodes = nodesCalled(sn, name)
	}
	for _, names := range r.Query["state"] {
		for name := range strings.SplitSeq(names, ",") {
			if name == api.StatePaused {
				f.paused = true
				continue
			}
			s, ok := task.ParseState(name)
			if !ok {
				return f, route.BadParameter("state", "must be pending, assigned, running, paused or finished")
			}
			f.states[s] = true
		}
	}
	for _, text := range r.Query["label"] {
		key, value, exact := strings.Cut(text, "=")
		if key == "" {
			return f, route.BadParameter("label", "must be key=value, or key alone")
		}
		f.labels = append(f.labels, label{key: key, value: value, any: !exact})
	}
	failed, err := r.Bool("failed")
	if err != nil {
		return f, err
	}
	if r.Query.Get("failed") != "" {
		f.failed = &failed
	}
	if f.since, err = timeOf(r, "since"); err != nil {
		return f, err
	}
	if f.until, err = timeOf(r, "until"); err != nil {
		return f, err
	}
	if !f.until.IsZero() && f.until.Before(f.since) {
		return f, route.BadParameter("until", "must not be earlier than since")
	}
	if f.limit, err = r.Limit(api.DefaultList, api.MaxList); err != nil {
		return f, err
	}
	if text := r.Query.Get("cursor"); text != "" {
		seq, err := strconv.ParseUint(text, 36, 64)
		if err != nil || seq == 0 {
			return f, route.BadCursor()
		}
		f.before = seq
	}
	return f, nil
}

// timeOf parses a query parameter that is a time. If it is absent, the time is zero.
func timeOf(r *route.Request, name string) (time.Time, error) {
	text := r.Query.Get(name)
	at, err := time.Parse(time.RFC3339, text)
	if text != "" && err != nil {
		return at, route.BadParameter(name, "must be a time such as 2026-03-01T03:00:00Z; in a URL, write + as %2B")
	}
	return at, nil
}

func (f *filter) matches(t *task.Task) bool {
	switch {
	case !f.whose.Has(t.Owner, t.SubmittedBy),
		(len(f.states) > 0 || f.paused) && !f.states[t.State] && (!f.paused || t.Paused == nil),
		f.failed != nil && *f.failed != t.Failed(),
		f.image != "" && !f.matchesImage(t.Spec.Image),
		f.nodes != nil && !slices.ContainsFunc(t.Attempts, f.matchesNode),
		t.State == task.Finished && t.FinishedAt.Before(f.since),
		!f.until.IsZero() && !t.SubmittedAt.Before(f.until),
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

// traits returns the traits that every matching task has. The snapshot uses them to skip other tasks cheaply.
func (f *filter) traits() (all []state.Traits) {
	all = append(all, state.TraitActive(f.since, f.until))
	if f.failed != nil && *f.failed {
		all = append(all, state.TraitFailed())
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

// nodesCalled returns the ids of the nodes with the given name. If there is no such node, it treats the name as an id,
// because a task may refer to a node that the cluster has already forgotten.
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
