package api

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// taskHandler submits, shows, lists and cancels tasks.
type taskHandler struct {
	tasks       Tasks
	state       *stateView
	submitter   *submitter
	answers     *taskWriter
	allowedCaps []string // the capabilities that tasks may request
}

// submit serves POST /v2/tasks.
func (h *taskHandler) submit(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"wait", "max_inline"})
	if err != nil {
		return err
	}
	wait, err := waitOf(q)
	if err != nil {
		return err
	}
	body, err := readBody(w, r, api.MaxBodyV2)
	if err != nil {
		return err
	}
	if err := h.submitter.refuseEarly(w, r); err != nil {
		return err
	}
	req, err := codec.ParseTask(body, h.allowedCaps)
	if err != nil {
		return err
	}
	inline, err := inlineOf(q, req.MaxInline) // so that req can be freed while the caller waits
	if err != nil {
		return err
	}
	req.Spec.AwaitReader = wantsAllOutput(r)
	t, own, err := h.submitter.accept(r, req, wait > 0)
	if err != nil {
		return err
	}
	w.Header().Set("Location", "/v2/tasks/"+string(t.ID))
	if wait == 0 {
		v := codec.RenderWithOutput(t, h.state.Snapshot())
		if t.Spec.Idle { // somebody waits for it; for other tasks, asking the leader would slow down a long queue
			v.WaitingBecause, v.QueuePosition = h.state.WhyPending(r.Context(), t)
		}
		return writeJSON(w, http.StatusAccepted, v)
	}
	return h.answers.write(w, r, t, answerOptions{wait: wait, inline: inline, unfinished: http.StatusAccepted}, own)
}

// get serves GET /v2/tasks/{id}.
func (h *taskHandler) get(w http.ResponseWriter, r *http.Request) error {
	opts, err := answerOptionsOf(r, http.StatusOK)
	if err != nil {
		return err
	}
	t, err := h.state.findCurrentTask(r)
	if err != nil {
		return err
	}
	return h.answers.write(w, r, t, opts, nil)
}

// cancel serves POST /v2/tasks/{id}/cancel.
func (h *taskHandler) cancel(w http.ResponseWriter, r *http.Request) error {
	opts, err := answerOptionsOf(r, http.StatusAccepted, "grace")
	if err != nil {
		return err
	}
	grace, err := graceOf(r)
	if err != nil {
		return err
	}
	if err := readEmptyBody(w, r); err != nil {
		return err
	}
	t, err := h.state.findTask(r)
	if err != nil {
		return err
	}
	t, err = h.tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, cancelledBy(r, t), grace)
	if err != nil {
		return err
	}
	return h.answers.write(w, r, t, opts, nil)
}

// graceOf parses ?grace. It returns 0 if it is absent, and task.NoGrace for 0s.
func graceOf(r *http.Request) (time.Duration, error) {
	text := r.URL.Query().Get("grace")
	if text == "" {
		return 0, nil
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, badParameter("grace", err.Error())
	}
	if d < 0 || d > task.MaxGrace {
		return 0, badParameter("grace", fmt.Sprintf("must be between 0s and %s", api.Duration(task.MaxGrace)))
	}
	return cmp.Or(d, task.NoGrace), nil
}

// cancelledBy returns the reason for cancelling a task, or the batch whose template t is.
func cancelledBy(r *http.Request, t *task.Task) string {
	x := exchangeOf(r)
	switch {
	case t.Owner != x.owner:
		return "cancelled by an operator"
	case t.SubmittedBy != "" && t.SubmittedBy != x.principal.Key:
		return "cancelled by the key " + x.principal.Key + " of its team"
	}
	return "cancelled by its owner"
}

const (
	// maxScanned is how many tasks are examined for one page of a list. Reading a
	// finished task takes a few microseconds.
	maxScanned = 2000
	// maxLive is up to how many unfinished tasks are examined at once, which takes some
	// milliseconds.
	maxLive = 20_000
	// maxReadBytes limits the stored size of the examined tasks, except the last one.
	maxReadBytes = 16 << 20
	// maxPageBytes limits the stored size of the tasks on one page, except the last one.
	maxPageBytes = 4 << 20
)

// list serves GET /v2/tasks: the caller's own tasks, newest first. Operators can also
// list the tasks of another key or of all keys.
func (h *taskHandler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"limit", "cursor", "owner", "failed", "image", "node", "batch"}, "state", "label")
	if err != nil {
		return err
	}
	f, err := filterOf(q, h.state.Snapshot())
	if err != nil {
		return err
	}
	if f.whose, err = selectionOf(r, h.state.Snapshot(), q.Get("owner"), "tasks"); err != nil {
		return err
	}
	page := api.TaskList{Tasks: make([]api.Task, 0, min(f.limit, api.DefaultList))}
	examined, passed, last := 0, 0, uint64(0)
	read, size := int64(0), int64(0)
	for t := range h.tasksOf(f) {
		if len(page.Tasks) == f.limit || examined == maxScanned || read > maxReadBytes || size > maxPageBytes {
			page.Next = strconv.FormatUint(last, 36)
			break
		}
		last = t.Seq
		if t.State != task.Finished && passed < maxLive && !f.matches(t) {
			passed++ // this costs little, and the queue of one batch must not hide the failures behind it
			continue
		}
		examined++
		cost := state.Size(t)
		read += cost
		if f.matches(t) {
			size += cost
			page.Tasks = append(page.Tasks, codec.RenderWithTimes(t, h.state.Snapshot()))
		}
	}
	return writeJSON(w, http.StatusOK, page)
}

// tasksOf returns the tasks of the filter's owner, newest first. If that is cheap, it leaves out
// tasks that the filter excludes.
func (h *taskHandler) tasksOf(f filter) iter.Seq[*task.Task] {
	sn, owner := h.state.Snapshot(), f.whose.owner
	n := sn.Counts()
	few := n.Pending+n.BackingOff+n.Live <= maxScanned // of all owners
	switch {
	case len(f.states) == 0 || f.states[task.Finished]:
	case !f.states[task.Pending] && n.Live <= maxLive:
		return newestFirst(sn.Live(), f)
	case few:
		return newestFirst(sn.Unfinished(), f)
	}
	if owner == allOwners {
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
