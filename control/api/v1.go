package api

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"ecs/control/api/stream"
	"ecs/control/codec"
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

// v1Handler runs tasks for API v1.
type v1Handler struct {
	submitter *submitter
	answers   *taskWriter
	queue     Queue // may be nil
	output    *stream.Reader
	memory    int64 // of every task, in bytes
	now       func() time.Time
	log       *slog.Logger
	waiting   v1Waiting
}

// run serves POST /v1.1/tasks and /v1.0/tasks. It answers when the task has finished. The
// task continues if the caller disconnects.
func (h *v1Handler) run(separateTag bool) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		body, err := readBody(w, r, api.MaxBodyV1)
		if err != nil {
			return err
		}
		if err := h.submitter.refuseEarly(w, r); err != nil {
			return err
		}
		req, err := codec.ParseTaskV1(body, separateTag)
		if err != nil {
			return err
		}
		req.Spec.Resources.Memory = h.memory
		// Counted before the task exists: a node that shuts down must not miss a request
		// whose task was accepted a moment ago.
		h.waiting.enter()
		defer h.waiting.leave()
		t, own, err := h.submitter.accept(r, req, true)
		if errors.Is(err, &task.Error{Code: task.CodeUnschedulable}) {
			// API v1 has no resource settings, so the caller can't fix this: the cluster
			// is too small.
			return &api.Problem{Code: api.CodeUnschedulable, Status: http.StatusServiceUnavailable,
				Detail: err.Error(), RetryAfter: lostRetry}
		}
		if err != nil {
			return err
		}
		if t, err = h.answers.await(r.Context(), t, 0); err != nil {
			return err
		}
		return h.answer(w, r, t, own)
	}
}

// failuresV1 returns the problems for tasks whose program did not exit by itself.
func failuresV1() map[task.Outcome]api.Problem {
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

func (h *v1Handler) answer(w http.ResponseWriter, r *http.Request, t *task.Task, own *codec.NodeTimes) error {
	if own != nil {
		own.Finished = h.now()
		own.Answered = own.Finished
	}
	h.answers.reportTimes(w, t, own)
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
	p := failuresV1()[outcome]
	if outcome == task.QueueExpired {
		p.RetryAfter = max(queueRetryAfter(h.queue, r, task.CodeQueueFull), p.RetryAfter)
	}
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
// Like a download, it needs only a few buffers and takes nothing from the budget for output. A refusal
// would make the client run the task again.
func (h *v1Handler) exited(w http.ResponseWriter, r *http.Request, t *task.Task, code int) error {
	for _, name := range []string{api.Stdout, api.Stderr} {
		if err := h.output.Check(r.Context(), t, name); err != nil {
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
	_ = out.Flush() // an error means that the client has disconnected
	return nil
}

func (h *v1Handler) base64Of(r *http.Request, to io.Writer, t *task.Task, name string) {
	enc := base64.NewEncoder(base64.StdEncoding, to)
	err := h.output.Copy(r.Context(), t, name, 0, -1, func(data []byte) error {
		_, err := enc.Write(data)
		return err
	})
	if err == nil {
		err = enc.Close()
	}
	if err != nil {
		h.log.WarnContext(r.Context(), "answer ended early", "task", t.ID, "stream", name, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// v1Waiting counts the API v1 requests that submit a task or wait for its end. Such a request
// can't be continued on another node, so a node waits for them when it shuts down.
type v1Waiting struct {
	mu   sync.Mutex
	n    int
	none chan struct{} // closed when the count returns to 0; nil before the first request
}

func (h *v1Waiting) enter() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.n == 0 {
		h.none = make(chan struct{})
	}
	h.n++
}

func (h *v1Waiting) leave() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.n--
	if h.n == 0 {
		close(h.none)
	}
}

// await waits until no API v1 request waits for a task, or until ctx ends. It reports
// whether there were any.
func (h *v1Waiting) await(ctx context.Context) (waited bool) {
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
