package tasks

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/relay"
	"ecs/internal/task"
	"ecs/proto/api"
)

// events serves GET /v2/tasks/{id}/events.
func (h *Resource) events(w http.ResponseWriter, r *route.Request) error {
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	r.RemoveDeadline()
	attached := wantsAllOutput(r) && t.Owner == r.Caller.Owner && r.MayRun() // the program waits for such a reader
	if err := h.Output.Events(w, r.Request, t, attached); err != nil {
		h.Log.DebugContext(r.Context(), "events ended early", "task", t.ID, "err", err)
		panic(http.ErrAbortHandler)
	}
	h.Submitter.Delivered(r, t)
	return nil
}

// raw serves GET /v2/tasks/{id}/output: the raw bytes of one stream.
func (h *Resource) raw(w http.ResponseWriter, r *route.Request) error {
	name := r.Query.Get("stream")
	switch name {
	case "":
		name = api.Stdout
	case api.Stdout, api.Stderr:
	default:
		return route.BadParameter("stream", "must be stdout or stderr")
	}
	follow, err := r.Bool("follow")
	if err != nil {
		return err
	}
	offset, err := strconv.ParseInt(cmp.Or(r.Query.Get("offset"), "0"), 10, 62)
	switch {
	case err != nil || offset < 0:
		return route.BadParameter("offset", "must be a whole number and not negative")
	case offset > 0 && (follow || r.Header.Get("Range") != ""):
		return route.BadParameter("offset", "can't be used with follow or the header Range")
	}
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if t, err = h.chooseAttempt(r, t, follow); err != nil {
		return err
	}
	r.RemoveDeadline()
	w.Header().Set("Content-Type", "application/octet-stream")
	switch {
	case t.State == task.Finished:
		return h.finishedOutput(w, r, t, name, offset)
	case r.Method == http.MethodHead:
		return nil
	case follow:
		return h.followOutput(w, r, t, name)
	}
	return h.outputSoFar(w, r, t, name, offset)
}

// finishedOutput serves the output of a finished task, from an offset or a range of it.
func (h *Resource) finishedOutput(w http.ResponseWriter, r *route.Request, t *task.Task, name string, offset int64) error {
	st := t.Result.Stream(name)
	describe(w.Header(), name, st)
	if err := refuseTruncated(r, t, name); err != nil {
		return err
	}
	etag := etagOf(st)
	w.Header().Set("ETag", etag)
	w.Header().Set("Accept-Ranges", "bytes")
	n, status := max(0, st.Kept-offset), http.StatusOK
	if text := r.Header.Get("Range"); text != "" && (r.Header.Get("If-Range") == "" || r.Header.Get("If-Range") == etag) {
		from, length, ok, err := parseRange(text, st.Kept)
		if err != nil {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes */%d", st.Kept))
			return err
		}
		if ok {
			offset, n, status = from, length, http.StatusPartialContent
		}
	}
	// The status can't be changed once it is sent, so first check that the output is readable. For the object store, the
	// status waits for the first bytes instead, because a separate check would double the time for a small range.
	fromStore := st.Stored != "" && offset >= int64(len(st.Head)) && r.Method != http.MethodHead
	if n > 0 && offset+n > int64(len(st.Head)) && !fromStore {
		if err := h.Output.CheckAt(r.Context(), t, name, max(offset, int64(len(st.Head)))); err != nil {
			return err
		}
	}
	begun := false
	begin := func() {
		if status == http.StatusPartialContent {
			w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", offset, offset+n-1, st.Kept))
		}
		w.Header().Set("Content-Length", strconv.FormatInt(n, 10))
		w.WriteHeader(status)
		begun = true
	}
	if r.Method == http.MethodHead || n == 0 {
		begin()
		return nil
	}
	if !fromStore {
		begin()
	}
	send := h.Output.Copy
	if status == http.StatusPartialContent {
		send = h.Output.CopyRange
	}
	err := send(r.Context(), t, name, offset, n, func(data []byte) error {
		if !begun {
			begin()
		}
		_, err := w.Write(data)
		return err
	})
	switch {
	case err == nil:
		return nil
	case !begun:
		return stream.Unavailable(t, name, err)
	}
	h.Log.WarnContext(r.Context(), "output ended early", "task", t.ID, "stream", name, "err", err)
	// Flush what was read. The client resumes after those bytes, and its next request gets the error.
	_ = http.NewResponseController(w).Flush()
	panic(http.ErrAbortHandler)
}

// describe sets the headers or trailers with the size, hash and truncation of a stream.
func describe(header http.Header, name string, st *task.Stream) {
	header.Set(api.HeaderBytes, strconv.FormatInt(st.Bytes, 10))
	header.Set(api.HeaderKept, strconv.FormatInt(st.Kept, 10))
	header.Set(api.HeaderSHA256, codec.HashOf(st))
	if st.Truncated {
		header.Set(api.HeaderTruncated, fmt.Sprintf("%s=%d", name, st.Bytes))
		if end := st.Bytes - int64(len(st.Tail)); end > st.Kept {
			header.Set(api.HeaderGap, fmt.Sprintf("%d-%d", st.Kept, end-1))
		}
	}
}

// outputSoFar serves what a running attempt has written so far, from an offset.
func (h *Resource) outputSoFar(w http.ResponseWriter, r *route.Request, t *task.Task, name string, offset int64) error {
	if t.State == task.Pending {
		return nil
	}
	begun := false
	var refusal error
	err := h.Agents.Output(r.Context(), t, name, offset, 0, false, func(c relay.Chunk) error {
		if c.Truncated {
			refusal = refuseTruncatedSoFar(r, t, name, c.Bytes)
		}
		if refusal != nil {
			return refusal
		}
		if !begun {
			w.Header().Set("Trailer", api.HeaderTruncated) // only the last chunk says whether the stream is truncated
		}
		begun = true
		_, err := w.Write(c.Data)
		if c.Truncated {
			w.Header().Set(api.HeaderTruncated, fmt.Sprintf("%s=%d", name, c.Bytes))
		}
		return err
	})
	switch {
	case err == nil:
		return nil
	case begun:
		// Flush all bytes before the failure, so that the client's next request begins there and gets the error.
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	case refusal != nil:
		return refusal
	case errors.As(err, new(*relay.Damaged)):
		return &api.Problem{Code: api.CodeOutputLost, Task: string(t.ID), Detail: err.Error()}
	case stream.IsLost(err) && t.State == task.Assigned:
		return nil // the agent has not started the attempt yet
	case stream.IsLost(err):
		return &api.Problem{Code: api.CodeUnreachable, Task: string(t.ID), Detail: err.Error()}
	}
	return stream.Unavailable(t, name, err)
}

// errNewAttempt ends a raw output stream if its attempt was lost, because the bytes that
// were sent can't be taken back.
var errNewAttempt = errors.New("the attempt was lost and the task was retried")

// followOutput sends a stream while it is written, until the task has finished. The
// trailers describe the stream. An answer without them is incomplete.
func (h *Resource) followOutput(w http.ResponseWriter, r *route.Request, t *task.Task, name string) error {
	w.Header().Set("Trailer", strings.Join([]string{api.HeaderBytes, api.HeaderKept, api.HeaderSHA256, api.HeaderTruncated, api.HeaderGap}, ", "))
	w.WriteHeader(http.StatusOK)
	control := http.NewResponseController(w)
	_ = control.Flush() // so that the client sees that it is connected; fails only with the writers of tests
	sent, sentAttempt := int64(0), 0
	err := h.Output.Follow(r.Context(), t.ID, name, func(attempt int, data []byte) error {
		if sent > 0 && attempt != sentAttempt {
			return errNewAttempt
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
		sent, sentAttempt = sent+int64(len(data)), attempt
		return control.Flush()
	})
	now, _, _ := h.State.WatchTask(r.Context(), t.ID) // nil after an error
	if err == nil && (now == nil || now.Result == nil || now.Result.Stream(name).Kept != sent) {
		err = io.ErrUnexpectedEOF // the output that was sent is not that of the final attempt
	}
	if err == nil && now.Result.Stream(name).Truncated && !r.AcceptsPartial() {
		err = errors.New("the output is truncated")
	}
	if err != nil {
		h.Log.InfoContext(r.Context(), "output ended early", "task", t.ID, "stream", name, "err", err)
		panic(http.ErrAbortHandler)
	}
	describe(w.Header(), name, now.Result.Stream(name))
	return nil
}

// parseRange parses a Range header with one range. If ok is false, the header is not
// supported, and the whole output must be sent.
func parseRange(text string, size int64) (from, n int64, ok bool, err error) {
	spec, isBytes := strings.CutPrefix(text, "bytes=")
	low, high, dashed := strings.Cut(strings.TrimSpace(spec), "-")
	if !isBytes || !dashed || strings.Contains(spec, ",") || low+high == "" {
		return 0, 0, false, nil
	}
	first, last := int64(0), size-1
	if low == "" { // the last n bytes
		suffix, bad := strconv.ParseUint(high, 10, 62)
		if bad != nil {
			return 0, 0, false, nil
		}
		first = max(0, size-int64(suffix))
		if suffix == 0 {
			first = size
		}
	} else {
		start, bad := strconv.ParseUint(low, 10, 62)
		if bad != nil {
			return 0, 0, false, nil
		}
		first = int64(start)
		if high != "" {
			end, bad := strconv.ParseUint(high, 10, 62)
			if bad != nil || int64(end) < first {
				return 0, 0, false, nil
			}
			last = min(last, int64(end))
		}
	}
	if first >= size {
		return 0, 0, false, route.Refusal(api.CodeRange, fmt.Sprintf("the output has %d bytes", size))
	}
	return first, last - first + 1, true, nil
}

// archive serves GET /v2/tasks/{id}/outputs: a tar archive of a finished task's files.
func (h *Resource) archive(w http.ResponseWriter, r *route.Request) error {
	t, err := h.State.FindTask(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	if len(t.Spec.Outputs) > 0 && t.State != task.Finished {
		// This node's state may be stale: the caller may have learned from another node that the task has finished.
		if err := h.State.Sync(r.Context()); err != nil {
			return err
		}
		if t, err = h.State.FindTask(r, string(t.ID)); err != nil {
			return err
		}
	}
	if err := hasOutputs(t); err != nil {
		return err
	}
	r.RemoveDeadline()
	w.Header().Set("Content-Type", "application/x-tar")
	return h.finishedOutput(w, r, t, api.OutputsTar, 0)
}

// hasOutputs returns nil if a task has an archive, else an error with the reason.
func hasOutputs(t *task.Task) error {
	refuse := func(code api.Code, format string, args ...any) error {
		return &api.Problem{Code: code, Task: string(t.ID), Detail: fmt.Sprintf(format, args...)}
	}
	switch {
	case len(t.Spec.Outputs) == 0:
		return refuse(api.CodeNoOutputs, "the task did not request any; list the paths in its field outputs")
	case t.State != task.Finished:
		return refuse(api.CodeNotFinished, "the task is %s; its files are collected when its program has ended", t.State)
	case t.Result.Outputs == nil && mayHaveRun(t):
		return refuse(api.CodeOutputLost, "the files were lost with the attempt that wrote them; the outcome of the task is %s", t.Result.Outcome)
	case t.Result.Outputs == nil:
		return refuse(api.CodeNoOutputs, "the program never ran (%s), so there are no files", t.Result.Outcome)
	case t.Result.Outputs.Lost != "":
		return refuse(api.CodeOutputLost, "the files could not be kept: %s", t.Result.Outputs.Lost)
	}
	return nil
}

// mayHaveRun reports whether an attempt of the task may have started the program.
func mayHaveRun(t *task.Task) bool {
	return slices.ContainsFunc(t.Attempts, func(a task.Attempt) bool {
		return a.Outcome.Infrastructure() && !a.PassedOn || !a.StartedAt.IsZero() && a.Outcome != task.StartFailed
	})
}
