package route

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"ecs/control/auth"
	"ecs/control/codec"
	"ecs/control/limit"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// MaxPageBytes limits the stored size of the entries on one page of a list, apart from the last entry.
const MaxPageBytes = 4 << 20

// AnswerMemory is the name of Env.Memory in error messages.
const AnswerMemory = "memory for responses"

// retryAfter is the Retry-After of refusals that no limit has caused, in seconds. It is
// slightly longer than a normal leader election.
const retryAfter = 2

// retryWithoutRoom is the Retry-After of task.CodeNoRoom. Nobody knows when there will be room, and
// a batch is expensive to send again.
const retryWithoutRoom = time.Minute

// ErrKeyInvalid is the cause with which the context of a request ends when its key is no longer valid.
var ErrKeyInvalid = errors.New("the key was revoked or changed, or has expired")

// ErrLoginExpired is the cause with which the context of a request ends when the credential of its login expires.
var ErrLoginExpired = errors.New("the login has expired during the request; log in again with `ecsctl login`")

// KeyEnded is the part of a message that says why a link or token that was valid may no longer be.
const KeyEnded = "its key was revoked, was rotated or has expired"

// Refusal returns an error that the caller gets with this code and message.
func Refusal(code api.Code, message string) error {
	return &task.Error{Code: task.Code(code), Message: message}
}

// BadParameter returns the problem for an invalid header or query parameter.
func BadParameter(name, detail string) *api.Problem {
	return &api.Problem{Code: api.CodeBadRequest, Detail: name + " " + detail,
		Errors: []api.Fault{{Parameter: name, Detail: detail}}}
}

// BadCursor returns the problem for the parameter ?cursor of a list.
func BadCursor() error {
	return BadParameter("cursor", "is not a valid cursor; use next_cursor from the previous page")
}

// NoSuchRoute answers a request that matches no route.
func NoSuchRoute(w http.ResponseWriter, r *Request) error {
	if r.Allowed == "" {
		return Refusal(api.CodeNotFound, "there is no such path; see /docs")
	}
	w.Header().Set("Allow", r.Allowed)
	if r.Method == http.MethodOptions {
		return nil
	}
	return Refusal(api.CodeNotAllowed, "this path only supports "+r.Allowed)
}

// Problems turns errors into the problem documents (RFC 9457) that callers get.
type Problems struct {
	Queue Queue // may be nil
	Log   *slog.Logger
}

// Write answers with the problem for err.
func (h *Problems) Write(w http.ResponseWriter, r *Request, err error) {
	p, retry := h.Describe(r, err)
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(p.RetryAfter.Seconds()))))
	} else if retry {
		w.Header().Set("Retry-After", strconv.Itoa(retryAfter))
	}
	if p.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="ecs", charset="UTF-8"`)
	}
	WriteProblem(w, p)
}

// WriteProblem answers with a problem from Problems.Describe.
func WriteProblem(w http.ResponseWriter, p *api.Problem) {
	_ = writeDocument(w, p.Status, api.ProblemType, p) // a problem can always be encoded
}

// Describe returns the complete problem for err, and notes its code for the audit record.
// retry reports whether the code invites the caller to try again.
func (h *Problems) Describe(r *Request, err error) (p *api.Problem, retry bool) {
	p = h.problemFor(r, err)
	retry, ok := codec.CompleteProblem(p, telemetry.CID(r.Context()))
	if !ok {
		h.Log.ErrorContext(r.Context(), "error with an unknown code", "code", p.Code, "detail", p.Detail)
	}
	r.Code = p.Code
	return p, retry
}

// problemFor converts an error to a problem. All errors go through it. It panics with
// http.ErrAbortHandler if the client has disconnected.
func (h *Problems) problemFor(r *Request, err error) *api.Problem {
	var refused *task.Error
	var excess *limit.Excess
	var p *api.Problem
	switch {
	case errors.As(err, &p):
	case errors.As(err, new(*auth.ExpiredError)):
		p = &api.Problem{Code: api.CodeUnauthorized, Detail: err.Error()}
	case errors.Is(err, auth.ErrWrongSecret): // the answer does not tell whether the key exists
		p = &api.Problem{Code: api.CodeUnauthorized, Detail: "the key or the secret is wrong, " +
			"or the key was revoked or belongs to another cluster, or its secret was replaced"}
	case errors.As(err, &excess):
		p = problemOfExcess(excess)
	case errors.As(err, &refused):
		p = problemOf(refused)
		if refused.Code == task.CodeQueueFull || refused.Code == task.CodeQuota || refused.Code == task.CodeBusy {
			p.RetryAfter = h.QueueRetryAfter(r, refused.Code)
		}
		if refused.Code == task.CodeUnknown && r.Header.Get(api.HeaderIdempotencyKey) == "" {
			// The usual advice is to retry, which is safe only with an idempotency key.
			p.Detail = "it is unknown whether the request was carried out; check that before you repeat it"
		}
	case errors.Is(err, context.Canceled) && errors.Is(context.Cause(r.Context()), ErrKeyInvalid):
		p = &api.Problem{Code: api.CodeUnauthorized, Detail: ErrKeyInvalid.Error()}
	case errors.Is(context.Cause(r.Context()), ErrLoginExpired): // it has caused whatever else has failed
		p = &api.Problem{Code: api.CodeUnauthorized, Detail: ErrLoginExpired.Error(), Renew: true}
	case errors.Is(err, context.Canceled) && r.Context().Err() != nil:
		panic(http.ErrAbortHandler)
	case errors.Is(err, context.DeadlineExceeded):
		p = &api.Problem{Code: api.CodeUnknown, Detail: "the request was not completed in time"}
	default:
		h.Log.ErrorContext(r.Context(), "request failed", "path", r.URL.Path, "err", err)
		p = &api.Problem{Code: api.CodeInternal}
	}
	return p
}

// QueueRetryAfter returns when the caller should submit again after its task did not fit into the queue, or 0 if that is not known.
func (h *Problems) QueueRetryAfter(r *Request, code task.Code) time.Duration {
	if h.Queue == nil {
		return 0
	}
	return h.Queue.RetryAfter(r.Caller.Owner, code)
}

func problemOf(e *task.Error) *api.Problem {
	p := &api.Problem{Code: api.Code(e.Code), Detail: e.Message, Task: string(e.Task)}
	switch e.Code {
	case task.CodeQuota:
		p.Limit = "key_quota"
	case task.CodeNoRoom:
		p.RetryAfter = retryWithoutRoom
	}
	for _, f := range e.Faults {
		p.Errors = append(p.Errors, api.Fault{Pointer: f.Pointer, Detail: f.Detail})
	}
	return p
}

// problemOfExcess returns a problem that names the limit and when to try again.
func problemOfExcess(e *limit.Excess) *api.Problem {
	p := &api.Problem{Code: api.CodeRateLimited, Limit: e.Limit, RetryAfter: e.RetryAfter}
	switch {
	case e.Limit == auth.LimitGuesses:
		p.Detail = "too many requests with a wrong key or secret from this address"
	case strings.HasSuffix(e.Limit, "_concurrency"):
		p.Detail = fmt.Sprintf("too many requests are in progress (%s); wait until some have ended", e.Limit)
	default:
		p.Detail = fmt.Sprintf("too many requests (%s)", e.Limit)
	}
	return p
}

// WriteJSON answers with a JSON document. If it returns an error, it has written nothing.
func WriteJSON(w http.ResponseWriter, status int, body any) error {
	return writeDocument(w, status, "application/json", body)
}

func writeDocument(w http.ResponseWriter, status int, contentType string, body any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode response: %w", err)
	}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(b)+1))
	w.WriteHeader(status)
	_, _ = w.Write(append(b, '\n')) // an error means that the client has disconnected
	return nil
}

// NoContent answers with status 204 if err is nil. Otherwise it writes nothing and returns err.
func NoContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}
