package api

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/julienschmidt/httprouter"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// exitOOM is the exit code that API v1 returns for a program that ran out of memory.
	exitOOM = 128 + 9
	// lostRetry is the Retry-After of API v1 if the service could not run the task.
	lostRetry = 5 * time.Second
)

// run serves POST /v1.1/tasks and /v1.0/tasks. It answers when the task has finished. The
// task continues if the caller disconnects.
func (h *Handler) run(separate bool) handle {
	return func(w http.ResponseWriter, r *http.Request, _ httprouter.Params) error {
		body, err := readBody(w, r, api.MaxBodyV1)
		if err != nil {
			return err
		}
		if err := h.refuseEarly(w, r); err != nil {
			return err
		}
		req, err := h.parse.v1(body, separate)
		if err != nil {
			return err
		}
		req.spec.Resources.Memory = h.cfg.V1Memory
		// Counted before the task exists: a node that shuts down must not miss a request
		// whose task was accepted a moment ago.
		h.v1Waiting.enter()
		defer h.v1Waiting.leave()
		t, own, err := h.accept(r, req, true)
		if errors.Is(err, &task.Error{Code: task.CodeUnschedulable}) {
			// API v1 has no resource settings, so the caller can't fix this: the cluster
			// is too small.
			return &api.Problem{Code: api.CodeUnschedulable, Status: http.StatusServiceUnavailable,
				Detail: err.Error(), RetryAfter: lostRetry}
		}
		if err != nil {
			return err
		}
		if t, err = h.await(r.Context(), t, 0); err != nil {
			return err
		}
		return h.answerV1(w, r, t, own)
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

func (h *Handler) answerV1(w http.ResponseWriter, r *http.Request, t *task.Task, own *nodeTimes) error {
	if own != nil {
		own.finished = h.cfg.Now()
		own.answered = own.finished
	}
	times, overhead := stepTimes(t, own)
	if own != nil {
		h.stats.answered(t.Result.Outcome, overhead)
	}
	serverTiming(w, times)
	w.Header().Set("Location", "/v2/tasks/"+string(t.ID))
	truncated(w, t.Result)
	switch t.Result.Outcome {
	case task.Exited:
		return h.exitedV1(w, r, t, t.Result.ExitCode)
	case task.OOMKilled:
		return h.exitedV1(w, r, t, exitOOM)
	}
	outcome, detail := t.Result.Outcome, t.Result.Reason
	if outcome == task.ImageDenied && !t.Spec.HasAuth {
		// Registries also refuse access to images that do not exist.
		outcome, detail = task.ImageNotFound, "the image is missing or private; pass creds if it is private: "+detail
	}
	p := failuresV1()[outcome]
	if outcome == task.QueueExpired {
		p.RetryAfter = cmp.Or(h.roomAfter(r, task.CodeQueueFull), p.RetryAfter)
	}
	p.Code, p.Detail, p.Task = api.Code(outcome), detail, string(t.ID)
	return &p
}

// truncated sets the header that names the truncated streams.
func truncated(w http.ResponseWriter, result *task.Result) {
	var cut []string
	for _, name := range []string{api.Stdout, api.Stderr} {
		if st := streamOf(result, name); st.Truncated {
			cut = append(cut, fmt.Sprintf("%s=%d", name, st.Bytes))
		}
	}
	if len(cut) > 0 {
		w.Header().Set(api.HeaderTruncated, strings.Join(cut, ", "))
	}
}

// v1OutputMemory is how much memory an answer of API v1 needs for output of any size: a
// chunk, its base64 encoding and the write buffer.
const v1OutputMemory = 256 << 10

// exitedV1 answers with status 201, the exit code and the output. The output is streamed.
// If it can't be read to its end, the connection is closed, so that the client notices
// that the answer is incomplete.
func (h *Handler) exitedV1(w http.ResponseWriter, r *http.Request, t *task.Task, code int) error {
	if !h.budget.reserve(v1OutputMemory) {
		return h.budget.refusal(t.Owner, "repeat the request with the same Idempotency-Key")
	}
	defer h.budget.release(v1OutputMemory)
	for _, name := range []string{api.Stdout, api.Stderr} {
		if err := h.available(r.Context(), t, name); err != nil {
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

func (h *Handler) base64Of(r *http.Request, to io.Writer, t *task.Task, name string) {
	enc := base64.NewEncoder(base64.StdEncoding, to)
	err := h.copyStream(r.Context(), t, name, 0, -1, func(data []byte) error {
		_, err := enc.Write(data)
		return err
	})
	if err == nil {
		err = enc.Close()
	}
	if err != nil {
		h.cfg.Log.WarnContext(r.Context(), "answer ended early", "task", t.ID, "stream", name, "err", err)
		panic(http.ErrAbortHandler)
	}
}
