// Package tasks serves the routes that submit, show, list, stop and delete tasks, and those for their input and output.
package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/control/store/inputs"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Inputs sends running programs their standard input and their files; see relay.Relay.
type Inputs interface {
	stream.Inputs
	SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error
}

// Resource serves /v2/tasks, apart from the calls into a running task.
type Resource struct {
	*route.Env
	Tasks       intake.Changer
	Inputs      Inputs
	Agents      stream.Outputs
	Output      *stream.Reader
	Attachments *stream.Attachments
	Keeper      *inputs.Keeper
	// Discard deletes the output of a finished task from the agent that has it.
	Discard func(context.Context, *task.Task) error
}

// Routes returns the routes of the resource.
func (h *Resource) Routes() []route.Route {
	return []route.Route{
		{Method: "POST", Path: "/v2/tasks", Role: access.Run, Handle: h.submit, Query: "wait max_inline", Body: route.UpTo(api.MaxBodyV2)},
		{Method: "GET", Path: "/v2/tasks", Role: access.Read, Handle: h.list,
			Query: "limit cursor owner failed image node batch since until state... label..."},
		{Method: "GET", Path: "/v2/tasks/:id", Role: access.Read, Handle: h.get, Query: "wait max_inline"},
		{Method: "DELETE", Path: "/v2/tasks/:id", Role: access.Run, Handle: h.remove},
		{Method: "POST", Path: "/v2/tasks/:id/cancel", Role: access.Run, Handle: h.cancel, Query: "grace keep wait max_inline"},
		{Method: "POST", Path: "/v2/tasks/:id/deadline", Role: access.Run, Handle: h.moveDeadline, Body: route.UpTo(1 << 10)},
		{Method: "GET", Path: "/v2/tasks/:id/output", Role: access.Read, Handle: h.raw, Query: "stream follow offset attempt"},
		{Method: "GET", Path: "/v2/tasks/:id/outputs", Role: access.Read, Handle: h.archive},
		{Method: "GET", Path: "/v2/tasks/:id/events", Role: access.Read, Handle: h.events, NoHead: true},
		{Method: "GET", Path: "/v2/tasks/:id/attach", Role: access.Run, Handle: h.attach, Query: "stdout stderr stdin attempt writer", NoHead: true, Audit: route.AuditAlways},
		{Method: "PUT", Path: "/v2/tasks/:id/files", Role: access.Run, Handle: h.sendFiles, Body: route.Tar},
	}
}

// submit serves POST /v2/tasks.
func (h *Resource) submit(w http.ResponseWriter, r *route.Request) error {
	wait, err := r.Wait()
	if err != nil {
		return err
	}
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	if err := h.Submitter.RefuseEarly(w, r); err != nil {
		return err
	}
	req, err := codec.ParseTask(body)
	if err != nil {
		return err
	}
	inline, err := r.MaxInline(req.MaxInline) // read now, so that the memory of req is free while the caller waits
	if err != nil {
		return err
	}
	req.Spec.AwaitReader = wantsAllOutput(r)
	req.Spec.Awaited = req.Spec.AwaitReader || r.Header.Get(api.HeaderAwaited) == "true"
	byDefault := req.Spec.PauseByDefault
	got, err := h.Submitter.Submit(r, intake.Submission{Request: req, Waiting: wait > 0})
	if err != nil {
		return err
	}
	t := got.Task
	w.Header().Set("Location", "/v2/tasks/"+string(t.ID))
	var warning string
	if byDefault {
		warning = h.Sandboxes.Pauses.StartWarning(t)
	}
	if wait == 0 {
		v := codec.RenderWithOutput(t, h.State.Snapshot())
		codec.AddWarning(&v, warning)
		// A user is waiting for an idle task, so say why it is pending. Asking the leader for every
		// task would slow down a long queue.
		if t.Spec.Idle {
			v.WaitingBecause, v.QueuePosition = h.State.WhyPending(r.Context(), t)
		}
		return route.WriteJSON(w, http.StatusAccepted, v)
	}
	opts := answerOptions{wait: wait, inline: inline, unfinished: http.StatusAccepted, warning: warning}
	return h.write(w, r, t, opts, got.Times)
}

// wantsAllOutput reports whether the client asks for all output of its task, see api.HeaderAttached.
func wantsAllOutput(r *route.Request) bool { return r.Header.Get(api.HeaderAttached) == "true" }

// get serves GET /v2/tasks/{id}.
func (h *Resource) get(w http.ResponseWriter, r *route.Request) error {
	opts, err := answerOptionsOf(r, http.StatusOK)
	if err != nil {
		return err
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	// A client must see its own changes even if it made them through another node, so synchronize with the leader. A
	// finished task needs no synchronization, because its result is final. Only the location of its output can still
	// change, which this node may learn a moment late.
	if err == nil && t.State != task.Finished {
		if err = h.State.Sync(r.Context()); err == nil {
			t, err = h.State.FindTask(r, r.PathValue("id"))
		}
	}
	if err != nil {
		return err
	}
	return h.write(w, r, t, opts, nil)
}

// cancel serves POST /v2/tasks/{id}/cancel.
func (h *Resource) cancel(w http.ResponseWriter, r *route.Request) error {
	opts, err := answerOptionsOf(r, http.StatusAccepted)
	if err != nil {
		return err
	}
	grace, err := graceOf(r)
	if err != nil {
		return err
	}
	keep, err := keepOf(r)
	if err != nil {
		return err
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	before, saved, wasPaused := h.State.Snapshot(), t.Saved, t.Paused != nil
	switch {
	case t.State == task.Finished:
	case keep != "":
		if t, err = h.cleanUp(r, t, keep, grace); err != nil {
			return err
		}
		if !t.Ending() {
			opts.wait = 0 // the sandbox was kept, so it will not finish
		}
	default:
		if t, err = h.Tasks.Stop(r.Context(), t.ID, t.Owner, task.Cancelled, r.CancelReason(t), grace); err != nil {
			return err
		}
		// The notice is only for a paused sandbox, which ends at once. The state alone does not identify one, because a
		// follower may return a running sandbox only after its agent has reported the end.
		if wasPaused && saved != nil && t.State == task.Finished {
			route.NoteHeldLayers(w, before, h.State.Snapshot(), t.Owner, saved.Digest)
		}
	}
	return h.write(w, r, t, opts, nil)
}

// graceOf parses ?grace. It returns 0 if it is absent, and task.NoGrace for 0s.
func graceOf(r *route.Request) (time.Duration, error) {
	text := r.Query.Get("grace")
	if text == "" {
		return 0, nil
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, route.BadParameter("grace", err.Error())
	}
	if d < 0 || d > task.MaxGrace {
		return 0, route.BadParameter("grace", fmt.Sprintf("must be between 0s and %s", api.Duration(task.MaxGrace)))
	}
	return cmp.Or(d, task.NoGrace), nil
}

// moveDeadline serves POST /v2/tasks/{id}/deadline.
func (h *Resource) moveDeadline(w http.ResponseWriter, r *route.Request) error {
	in, err := route.Parse(r, codec.ParseDeadline)
	if err != nil {
		return err
	}
	t, err := h.State.FindOwnTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task, r.Details = t.ID, []slog.Attr{slog.Duration("in", in)}
	if t, err = h.Tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: in}); err != nil {
		return err
	}
	return route.WriteJSON(w, http.StatusOK, codec.RenderTask(t, h.State.Snapshot()))
}

// remove serves DELETE /v2/tasks/{id}. The leader deletes the task's objects once its record is gone.
func (h *Resource) remove(w http.ResponseWriter, r *route.Request) error {
	if err := h.State.Sync(r.Context()); err != nil { // the output may just have moved to another agent
		return err
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.Task = t.ID
	if t.Paused != nil {
		return route.Refusal(api.CodeNotFinished, "the task is paused, and only a finished one can be deleted: `ecsctl kill` ends it and deletes its saved files")
	}
	if t.State != task.Finished {
		return route.Refusal(api.CodeNotFinished, fmt.Sprintf("the task is %s, and only a finished one can be deleted: stop it first", t.State))
	}
	if b, _ := h.State.Snapshot().MovedItem(t.ID); b != nil { // also if this record has stayed in the state
		return onlyWithItsBatch(t)
	}
	if err := h.Change(r.Context(), state.Forget{Tasks: []task.ID{t.ID}}, "delete task "+string(t.ID)); err != nil {
		return err
	}
	// This is checked again, because the record of an item can move at any time.
	if moved, _, err := h.State.WatchTask(r.Context(), t.ID); moved != nil {
		return onlyWithItsBatch(t)
	} else if !errors.Is(err, codec.NoSuchTask()) {
		return err
	}
	removed := api.RemovedTask{ID: string(t.ID), FreedBytes: state.StoredBytes(t)}
	for held := range t.AllOutput() {
		if err := h.Discard(context.WithoutCancel(r.Context()), held); err != nil {
			h.Log.WarnContext(r.Context(), "an agent keeps the output of a deleted task until its retention ends", "task", t.ID, "err", err)
			removed.LeftOnAgent = true
		}
	}
	route.NoteHeldResults(w, h.State.Snapshot(), t.ID)
	return route.WriteJSON(w, http.StatusOK, removed)
}

// answerOptions tells how to answer with a task that may not have finished.
type answerOptions struct {
	wait       time.Duration // 0: do not wait
	inline     int64
	unfinished int    // HTTP status if it has not finished
	warning    string // is added if it has not finished
}

// answerOptionsOf parses ?wait and ?max_inline. Without either, the answer has only the
// output that is in the replicated state.
func answerOptionsOf(r *route.Request, unfinished int) (s answerOptions, err error) {
	s.unfinished = unfinished
	if s.wait, err = r.Wait(); err != nil {
		return s, err
	}
	otherwise := int64(task.HeadBytes)
	if s.wait > 0 {
		otherwise = api.DefaultInline
	}
	s.inline, err = r.MaxInline(otherwise)
	return s, err
}

// write answers with a task. If opts.wait is set, it first waits up to that long for the task to finish. own is nil unless
// this request has submitted the task.
func (h *Resource) write(w http.ResponseWriter, r *route.Request, t *task.Task, opts answerOptions, own *codec.NodeTimes) error {
	if opts.wait > 0 {
		r.RemoveDeadline()
		var err error
		if t, err = h.awaitEnd(r.Context(), t, opts.wait); err != nil && !view.GaveUp(err) {
			return err
		}
	}
	if t.State == task.Finished {
		return h.writeFinished(w, r, t, opts, own)
	}
	v := codec.RenderTask(t, h.State.Snapshot())
	v.WaitingBecause, v.QueuePosition = h.State.WhyPending(r.Context(), t)
	v.ImageProgress = h.State.ImageProgress(r.Context(), t)
	codec.AddWarning(&v, opts.warning)
	if t.State == task.Pending && t.Spec.Idle && t.Paused == nil { // computing the outlook for every pending task would cost too much
		hope := h.State.Outlook(t)
		v.RoomExpected = hope == place.RoomIsComing || hope == place.MachineMayCome || place.IsOutage(v.WaitingBecause)
	}
	return route.WriteJSON(w, opts.unfinished, v)
}

// pausedWait is how long a request waits for a sandbox that is already paused unasked. Clients that do not know such
// pauses repeat their request at once.
const pausedWait = time.Second

// awaitEnd waits until a task has finished, or is paused unasked. Its errors are those of view.View.AwaitTask.
func (h *Resource) awaitEnd(ctx context.Context, t *task.Task, wait time.Duration) (*task.Task, error) {
	wanted := task.PausedUnasked
	if task.PausedUnasked(t) {
		wait, wanted = min(wait, pausedWait), nil
	}
	return h.State.AwaitTask(ctx, t, view.Wait{Until: time.Now().Add(wait)}, wanted)
}

// writeFinished sends a finished task with up to opts.inline bytes of each stream and the times of
// its steps. own is nil if the task was not submitted by this request.
func (h *Resource) writeFinished(w http.ResponseWriter, r *route.Request, t *task.Task, opts answerOptions, own *codec.NodeTimes) error {
	if own != nil {
		own.Finished = h.Now()
	}
	maxInline := min(opts.inline, h.Memory.Most()/2)
	need := stream.InlineMemory(t, maxInline)
	reader := r.Caller.Owner // charge the caller, so that an operator does not use up the share of the task's owner
	if !h.Memory.Reserve(reader, need) {
		return h.Memory.Refusal(reader, route.AnswerMemory, "read the output from /v2/tasks/"+string(t.ID)+"/output")
	}
	defer h.Memory.Release(reader, need)

	v := codec.RenderTask(t, h.State.Snapshot())
	output, incomplete, err := h.Output.Inline(r.Context(), t, maxInline)
	if err != nil {
		return err
	}
	if maxInline > 0 {
		codec.AddTails(&v, t)
	}
	codec.AddHint(&v, t, output[1])
	if own != nil {
		own.Answered = h.Now()
	}
	times, overhead := h.Submitter.ReportTimes(w, t, own)
	v.Times, v.OverheadMS, v.OutputIncomplete = &times, codec.Millis(overhead), incomplete
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	err = codec.WriteTask(w, &v, output[0], output[1])
	isGet := r.Method == http.MethodGet
	waitedForOutput := opts.wait > 0 && maxInline > 0
	gotAllOutput := isAllOutput(t.Result, output)
	switch {
	case err != nil || r.Context().Err() != nil: // the client has disconnected
	case isGet && waitedForOutput && gotAllOutput:
		h.Submitter.Collected(r, t)
	case isGet && !waitedForOutput && !gotAllOutput: // The caller may have wanted only the status.
	case isGet || opts.wait > 0:
		h.Submitter.Delivered(r, t)
	}
	return nil
}

// isAllOutput reports whether output is all that the cluster keeps of stdout and stderr.
func isAllOutput(r *task.Result, output [2][]byte) bool {
	return int64(len(output[0])) == r.Stdout.Kept && int64(len(output[1])) == r.Stderr.Kept
}

// onlyWithItsBatch refuses the deletion of an item whose part of the batch has moved to the object store.
func onlyWithItsBatch(t *task.Task) error {
	return route.Refusal(api.CodeStale, fmt.Sprintf("the object store has this result together with others of its batch, so it can only be deleted "+
		"with all of them: use `ecsctl batch rm %s`", t.Batch))
}
