package route

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/api/connection"
	"ecs/control/codec"
	"ecs/control/intake"
	"ecs/control/sandbox"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Queue tells whether the cluster can accept another task.
type Queue interface {
	// Refuse returns an error if a new task of the owner can't be accepted. key is the
	// idempotency key of the request, or "". Without an error the task may still be refused
	// later.
	Refuse(owner, key string, quota int) error
	// RetryAfter returns when a caller should try again after its task was refused with
	// task.CodeQueueFull, task.CodeQuota or task.CodeBusy.
	RetryAfter(owner string, code task.Code) time.Duration
}

// Submitter passes the tasks and batches of requests to package intake, for all protocols.
type Submitter struct {
	Admission  *intake.Admission
	Queue      Queue         // may be nil
	ResultRead func(task.ID) // may be nil
	Pressure   *connection.Backpressure
	Audit      *Auditor
	Stats      *metrics.Metrics
}

// RefuseEarly refuses a new task if the cluster can't accept it. Call it before the body is
// parsed, so that the service can refuse many more tasks than it can run.
func (s *Submitter) RefuseEarly(w http.ResponseWriter, r *Request) error {
	if s.Queue == nil {
		return nil
	}
	key, err := r.IdempotencyKey()
	if err != nil {
		return err
	}
	err = s.Queue.Refuse(r.Caller.Owner, key, s.Admission.Policy().Limits.Quota(r.Caller))
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeBusy {
		r.Pause = s.Pressure.Refuse(w)
	}
	return err
}

// Submit completes a submission with the caller and the headers of its request, and passes it to intake.Admission.Accept.
func (s *Submitter) Submit(r *Request, work intake.Submission) (got intake.Receipt, err error) {
	if work.Key, err = r.IdempotencyKey(); err != nil {
		return got, err
	}
	work.Caller, work.Trace, work.Arrived = r.Caller, r.Trace, r.Start
	// Released Go clients and ecsctl treat a tar of more than task.MaxOutputsBytes as damaged. They are
	// recognized by Go's default User-Agent.
	work.SmallFiles = strings.HasPrefix(r.UserAgent(), "Go-http-client/")
	got, err = s.Admission.Accept(r.Context(), work)
	r.Details, got.Spec = s.Audit.taskDetails(got.Spec), nil // drop the spec, to free its memory while the caller waits
	if err != nil || got.Task == nil {
		return got, err
	}
	r.Task = got.Task.ID
	s.Pressure.Accept()
	if got.Times != nil && r.Span != nil {
		proposed := r.Start.Add(got.Task.Timings.Accepted)
		r.Span("committed", proposed, proposed.Add(got.Times.Committed))
	}
	if work.Waiting {
		s.Audit.Begun(r)
	}
	return got, nil
}

// Delivered notes that a request has got the result of a task, so that the record of a waiting call may go early.
func (s *Submitter) Delivered(r *Request, t *task.Task) {
	if state.KindOf(t) == state.Awaited {
		s.Collected(r, t)
	}
}

// Collected notes that a request has waited for a task and got all of its output, so that the record may go early even if
// the task was detached. Other keys do not count, because the key that has submitted the task may still come back for it.
func (s *Submitter) Collected(r *Request, t *task.Task) {
	isCaller := r.Caller.Key == t.Submitter() && r.Method != http.MethodHead
	if s.ResultRead != nil && isCaller && state.SpareOnceRead(t) {
		s.ResultRead(t.ID)
	}
}

// ReportTimes computes the times of a finished task and sets the Server-Timing header. If
// this request has submitted the task, it also updates the metrics.
func (s *Submitter) ReportTimes(w http.ResponseWriter, t *task.Task, own *codec.NodeTimes) (api.Times, time.Duration) {
	times, overhead := codec.StepTimes(t, own)
	if own != nil {
		s.Stats.IncrCounterWithLabels([]string{"tasks", "answered"}, 1, []metrics.Label{{Name: "outcome", Value: string(t.Result.Outcome)}})
		s.Stats.AddSample([]string{"tasks", "overhead_ms"}, float32(overhead.Seconds()*1000))
	}
	w.Header().Set("Server-Timing", codec.ServerTiming(times))
	return times, overhead
}

// Fork passes a request for copies of a sandbox to sandbox.Lifecycle.Fork, and notes their ids for the audit record.
func (e *Env) Fork(r *Request, t *task.Task, count int, deadlineIn time.Duration) ([]*task.Task, error) {
	key, err := r.IdempotencyKey()
	if err != nil {
		return nil, err
	}
	q := sandbox.ForkRequest{Count: count, DeadlineIn: deadlineIn, Caller: r.Caller, Key: key, Trace: r.Trace}
	copies, err := e.Sandboxes.Lifecycle.Fork(r.Context(), t, q)
	ids := make([]string, len(copies))
	for i, t := range copies {
		ids[i] = string(t.ID)
	}
	r.Details = []slog.Attr{slog.Any("forks", ids)}
	return copies, err
}

// AcceptsPartial reports whether the caller accepts output of which a part is missing.
func (r *Request) AcceptsPartial() bool { return r.Header.Get(api.HeaderPartial) == "true" }

// IsOwnClient reports whether a request comes from ecsctl, or from the Go or Python client, of any release.
func IsOwnClient(r *http.Request) bool {
	return r.UserAgent() == "ecs-go" || r.UserAgent() == "ecs-python"
}
