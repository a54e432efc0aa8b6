package api

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"ecs/control/api/limit"
	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// outputMemory is what refusals call the budget of Config.OutputBudget.
const outputMemory = "memory for answers"

// taskWriter waits for tasks and answers with them and their output.
type taskWriter struct {
	state    *stateView
	output   *stream.Reader
	budget   *limit.Budget
	stats    stats
	room     *Room
	stopping <-chan struct{} // closed when the node shuts down
	now      func() time.Time
	log      *slog.Logger
}

// answerOptions tells how to answer with a task that may not have finished.
type answerOptions struct {
	wait       time.Duration // 0: do not wait
	inline     int64
	unfinished int // HTTP status if it has not finished
}

// answerOptionsOf parses ?wait and ?max_inline. Without either, the answer has only the
// output that is in the replicated state.
func answerOptionsOf(r *http.Request, unfinished int, others ...string) (s answerOptions, err error) {
	q, err := query(r, append(others, "wait", "max_inline"))
	if err != nil {
		return s, err
	}
	s.unfinished = unfinished
	if s.wait, err = waitOf(q); err != nil {
		return s, err
	}
	otherwise := int64(task.HeadBytes)
	if s.wait > 0 {
		otherwise = api.DefaultInline
	}
	s.inline, err = inlineOf(q, otherwise)
	return s, err
}

// waitOf parses ?wait. It returns 0 if it is absent.
func waitOf(q url.Values) (time.Duration, error) {
	if _, asked := q["wait"]; !asked {
		return 0, nil
	}
	text := q.Get("wait")
	if text == "" {
		return api.DefaultWait, nil
	}
	d, err := api.ParseDuration(text)
	if err != nil {
		return 0, badParameter("wait", err.Error())
	}
	if d <= 0 || d > api.MaxWait {
		return 0, badParameter("wait", fmt.Sprintf("must be more than 0 and at most %s", api.Duration(api.MaxWait)))
	}
	return d, nil
}

// inlineOf parses ?max_inline.
func inlineOf(q url.Values, otherwise int64) (int64, error) {
	text := q.Get("max_inline")
	if text == "" {
		return otherwise, nil
	}
	n, err := api.ParseSize(text)
	if err != nil {
		return 0, badParameter("max_inline", err.Error())
	}
	if n < 0 || n > api.MaxInline {
		return 0, badParameter("max_inline", fmt.Sprintf("must be between 0 and %s", api.Size(api.MaxInline)))
	}
	return n, nil
}

// write answers with a task, after its end if the request asks for that. own is nil unless
// this request has submitted the task.
func (h *taskWriter) write(w http.ResponseWriter, r *http.Request, t *task.Task, opts answerOptions, own *codec.NodeTimes) error {
	if opts.wait > 0 {
		removeReadDeadline(w)
		var err error
		if t, err = h.await(r.Context(), t, opts.wait); err != nil {
			return err
		}
	}
	if t.State == task.Finished {
		return h.writeFinished(w, r, t, opts.inline, own)
	}
	v := codec.RenderTask(t, h.state.Snapshot())
	v.WaitingBecause, v.QueuePosition = h.state.WhyPending(r.Context(), t)
	if t.State == task.Pending && t.Spec.Idle { // for the many other tasks it would cost too much
		hope := h.room.outlook(h.state.Snapshot(), t)
		v.RoomExpected = hope == roomIsComing || hope == machineMayCome
	}
	return writeJSON(w, opts.unfinished, v)
}

// await waits until the task has finished, until limit has elapsed, or until this node
// shuts down, and returns its current state. Callers then continue to wait on another
// node. With limit 0 it waits for the end of the task, even if the node shuts down. If
// the caller disconnects, the task continues.
func (h *taskWriter) await(ctx context.Context, t *task.Task, limit time.Duration) (*task.Task, error) {
	var over <-chan time.Time
	var stopping <-chan struct{}
	if limit > 0 {
		stopping = h.stopping
		timer := time.NewTimer(limit)
		defer timer.Stop()
		over = timer.C
	}
	there := false
	for t.State != task.Finished {
		now, changed := h.state.Snapshot().WatchTask(t.ID)
		if now == nil && there {
			return nil, codec.NoSuchTask() // it has finished and was deleted in the meantime
		}
		if now == nil && h.state.CatchUp(ctx, state.AcceptedAt(t)) == nil {
			there = true // the task was committed, but this node had not applied it yet
			continue
		}
		if now != nil {
			t = now
			if t.State == task.Finished {
				break
			}
		}
		select {
		case <-changed:
		case <-over:
			return t, nil
		case <-stopping:
			return t, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return t, nil
}

// writeFinished sends a finished task with up to maxInline bytes of each stream and the times of
// its steps. own is nil if the task was not submitted by this request.
func (h *taskWriter) writeFinished(w http.ResponseWriter, r *http.Request, t *task.Task, maxInline int64, own *codec.NodeTimes) error {
	if own != nil {
		own.Finished = h.now()
	}
	maxInline = min(maxInline, h.budget.Most()/2)
	need := stream.Missing(&t.Result.Stdout, maxInline) + stream.Missing(&t.Result.Stderr, maxInline)
	reader := exchangeOf(r).owner // an operator must not use up the share of the task's owner
	if !h.budget.Reserve(reader, need) {
		return h.budget.Refusal(reader, outputMemory, "read the output from /v2/tasks/"+string(t.ID)+"/output")
	}
	defer h.budget.Release(reader, need)

	v := codec.RenderTask(t, h.state.Snapshot())
	stdout, stderr, err := h.inline(r.Context(), t, maxInline, &v.OutputIncomplete)
	if err != nil {
		return err
	}
	if maxInline > 0 {
		codec.AddTails(&v, t)
	}
	codec.AddHint(&v, t, stderr)
	if own != nil {
		own.Answered = h.now()
	}
	times, overhead := h.reportTimes(w, t, own)
	v.Times, v.OverheadMS = &times, codec.Millis(overhead)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_ = codec.WriteTask(w, &v, stdout, stderr) // an error means that the client has disconnected
	return nil
}

// reportTimes computes the times of a finished task and sets the Server-Timing header. If
// this request has submitted the task, it also updates the metrics.
func (h *taskWriter) reportTimes(w http.ResponseWriter, t *task.Task, own *codec.NodeTimes) (api.Times, time.Duration) {
	times, overhead := codec.StepTimes(t, own)
	if own != nil {
		h.stats.answered(t.Result.Outcome, overhead)
	}
	w.Header().Set("Server-Timing", codec.ServerTiming(times))
	return times, overhead
}

// inline returns the part of both streams that the answer contains. If output can't be
// fetched, only its first bytes are returned, and *incomplete is set.
func (h *taskWriter) inline(ctx context.Context, t *task.Task, maxInline int64, incomplete *bool) (stdout, stderr []byte, err error) {
	if stream.Missing(&t.Result.Stdout, maxInline)+stream.Missing(&t.Result.Stderr, maxInline) > 0 { // rare, because most output is short
		within, cancel := context.WithTimeout(ctx, stream.FetchTimeout)
		defer cancel()
		ctx = within
	}
	for _, name := range []string{api.Stdout, api.Stderr} {
		st := t.Result.Stream(name)
		data := codec.Beginning(st, maxInline)
		if n := stream.Missing(st, maxInline); n > 0 {
			fetched, err := h.output.Fetch(ctx, t, name, n)
			switch {
			case err == nil:
				data = codec.WholeRunes(fetched, n < st.Bytes)
			case context.Cause(ctx) == context.Canceled:
				return nil, nil, err
			default:
				h.log.WarnContext(ctx, "cannot fetch output; the answer has only its beginning", "task", t.ID, "stream", name, "err", err)
				*incomplete = true
			}
		}
		if name == api.Stdout {
			stdout = data
		} else {
			stderr = data
		}
	}
	return stdout, stderr, nil
}
