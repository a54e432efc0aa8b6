// Package v1 serves API v1.0 and v1.1, in which one request runs a task and waits for its end.
package v1

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"ecs/control/api/route"
	"ecs/control/api/stream"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/view"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/proto/api"
)

const (
	// exitOOM is the exit code that API v1 returns for a program that ran out of memory.
	exitOOM = 128 + 9
	// lostRetry is the Retry-After of API v1 if the service could not run the task.
	lostRetry = 5 * time.Second
)

// Resource serves both versions.
type Resource struct {
	*route.Env
	Output  *stream.Reader
	Cluster interface{ Health() api.Health }
	Version string
	Waiting *Waiting
}

// Routes returns the routes of both versions.
func (h *Resource) Routes() (all []route.Route) {
	for _, version := range []string{"/v1.0", "/v1.1"} {
		all = append(all, []route.Route{
			{Method: "POST", Path: version + "/tasks", Role: access.Run, Handle: h.run, Query: route.AnyQuery, Body: route.UpTo(api.MaxBodyV1)},
			{Method: "POST", Path: version + "/tasks/", Role: access.Run, Handle: h.run, Query: route.AnyQuery, Body: route.UpTo(api.MaxBodyV1)},
			{Method: "GET", Path: version + "/_version", Role: access.Run, Handle: h.version, Query: route.AnyQuery},
			{Method: "GET", Path: version + "/_noop", Role: access.Run, Handle: h.noop, Query: route.AnyQuery},
			{Method: "GET", Path: version + "/_health", Role: access.Run, Handle: h.health, Query: route.AnyQuery},
		}...)
	}
	return all
}

// run serves POST /v1.1/tasks and /v1.0/tasks. It answers when the task has finished. The
// task continues if the caller disconnects.
func (h *Resource) run(w http.ResponseWriter, r *route.Request) error {
	body, err := r.ReadBody()
	if err != nil {
		return err
	}
	if err := h.Submitter.RefuseEarly(w, r); err != nil {
		return err
	}
	req, err := codec.ParseTaskV1(body, strings.HasPrefix(r.URL.Path, "/v1.0/"))
	if err != nil {
		return err
	}
	// The request is counted before its task exists, so that a node that shuts down can never miss it.
	h.Waiting.enter()
	defer h.Waiting.leave()
	got, err := h.Submitter.Submit(r, intake.Submission{Request: req, Waiting: true, Preset: true})
	if errors.Is(err, &task.Error{Code: task.CodeUnschedulable}) {
		// API v1 has no resource settings, so the caller can't fix this: the cluster
		// is too small.
		return &api.Problem{Code: api.CodeUnschedulable, Status: http.StatusServiceUnavailable,
			Detail: err.Error(), RetryAfter: lostRetry}
	}
	if err != nil {
		return err
	}
	t, err := h.State.AwaitTask(r.Context(), got.Task, view.Wait{ThroughShutdown: true}, nil)
	if err != nil {
		return err
	}
	return h.answer(w, r, t, got.Times)
}

// failures returns the problems for tasks whose program did not exit by itself.
func failures() map[task.Outcome]api.Problem {
	return map[task.Outcome]api.Problem{
		task.ImageNotFound:    {Status: http.StatusNotFound, Title: "Image not found"},
		task.ImageDenied:      {Status: http.StatusForbidden, Title: "The registry refuses the image"},
		task.ImageUnavailable: {Status: http.StatusBadGateway, Title: "The registry cannot be reached"},
		task.ImageInvalid:     {Status: http.StatusUnprocessableEntity, Title: "The image cannot be used"},
		task.StartFailed:      {Status: http.StatusUnprocessableEntity, Title: "The program could not be started"},
		task.PullTimedOut:     {Status: http.StatusGatewayTimeout, Title: "Pulling the image took too long"},
		task.TimedOut:         {Status: http.StatusGatewayTimeout, Title: "The program ran too long"},
		task.DeadlineExceeded: {Status: http.StatusGatewayTimeout, Title: "The task took too long"},
		task.Cancelled:        {Status: http.StatusConflict, Title: "The task was cancelled"},
		task.QueueExpired:     {Status: http.StatusServiceUnavailable, Title: "No node was free in time", RetryAfter: lostRetry},
		task.NodeLost:         {Status: http.StatusServiceUnavailable, Title: "The node that ran the task was lost", RetryAfter: lostRetry},
		task.Interrupted:      {Status: http.StatusServiceUnavailable, Title: "The task was interrupted", RetryAfter: lostRetry},
	}
}

func (h *Resource) answer(w http.ResponseWriter, r *route.Request, t *task.Task, own *codec.NodeTimes) error {
	if own != nil {
		own.Finished = h.Now()
		own.Answered = own.Finished
	}
	h.Submitter.ReportTimes(w, t, own)
	w.Header().Set("Location", "/v2/tasks/"+string(t.ID))
	truncated(w, t.Result)
	switch t.Result.Outcome {
	case task.Exited:
		return h.exited(w, r, t, t.Result.ExitCode)
	case task.OOMKilled:
		return h.exited(w, r, t, exitOOM)
	}
	outcome, detail := t.Result.Outcome, t.Result.Reason
	if outcome == task.ImageDenied && !t.Spec.HasAuth {
		// Registries also refuse access to images that do not exist.
		outcome, detail = task.ImageNotFound, "the image is missing or private; pass creds if it is private: "+detail
	}
	p := failures()[outcome]
	if outcome == task.QueueExpired {
		p.RetryAfter = max(h.Problems.QueueRetryAfter(r, task.CodeQueueFull), p.RetryAfter)
	}
	h.Submitter.Delivered(r, t)
	p.Code, p.Detail, p.Task = api.Code(outcome), detail, string(t.ID)
	return &p
}

// truncated sets the header that names the truncated streams.
func truncated(w http.ResponseWriter, result *task.Result) {
	var cut []string
	for _, name := range []string{api.Stdout, api.Stderr} {
		if st := result.Stream(name); st.Truncated {
			cut = append(cut, fmt.Sprintf("%s=%d", name, st.Bytes))
		}
	}
	if len(cut) > 0 {
		w.Header().Set(api.HeaderTruncated, strings.Join(cut, ", "))
	}
}

// exited answers with status 201, the exit code and the output. The output is streamed.
// If it can't be read to its end, the connection is closed, so that the client notices
// that the answer is incomplete.
//
// Like a download, the answer needs only a few buffers, so it reserves nothing in the memory budget for output. If the
// budget could refuse it, the client would retry and run the task again.
func (h *Resource) exited(w http.ResponseWriter, r *route.Request, t *task.Task, code int) error {
	for _, name := range []string{api.Stdout, api.Stderr} {
		if err := h.Output.Check(r.Context(), t, name); err != nil {
			return err
		}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusCreated)
	out := bufio.NewWriterSize(w, 32<<10)
	fmt.Fprintf(out, `{"exitCode":%d,"stdout":"`, code)
	h.base64Of(r, out, t, api.Stdout)
	out.WriteString(`","stderr":"`)
	h.base64Of(r, out, t, api.Stderr)
	out.WriteString("\"}\n")
	if out.Flush() == nil && r.Context().Err() == nil { // otherwise the client has disconnected
		h.Submitter.Delivered(r, t)
	}
	return nil
}

func (h *Resource) base64Of(r *route.Request, to io.Writer, t *task.Task, name string) {
	enc := base64.NewEncoder(base64.StdEncoding, to)
	err := h.Output.Copy(r.Context(), t, name, 0, -1, func(data []byte) error {
		_, err := enc.Write(data)
		return err
	})
	if err == nil {
		err = enc.Close()
	}
	if err != nil {
		h.Log.WarnContext(r.Context(), "response ended early", "task", t.ID, "stream", name, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// Waiting counts the API v1 requests that submit a task or wait for its end. Such a request
// can't be continued on another node, so a node waits for them when it shuts down.
type Waiting struct {
	mu   sync.Mutex
	n    int
	none chan struct{} // closed when the count returns to 0; nil before the first request
}

func (h *Waiting) enter() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.n == 0 {
		h.none = make(chan struct{})
	}
	h.n++
}

func (h *Waiting) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.n--
	if h.n == 0 {
		close(h.none)
	}
}

// Await waits until no API v1 request waits for a task, or until ctx ends. It reports
// whether there were any.
func (h *Waiting) Await(ctx context.Context) (waited bool) {
	for {
		h.mu.Lock()
		n, none := h.n, h.none
		h.mu.Unlock()
		if n == 0 {
			return waited
		}
		waited = true
		if wait.Signal(ctx, none) != nil {
			return true
		}
	}
}
