package e2b

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"ecs/internal/sandbox"
)

// Error is a refusal as E2B's clients get it.
type Error struct {
	Status     int           `json:"code"`
	Message    string        `json:"message"`
	RetryAfter time.Duration `json:"-"`
	gone       bool
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Gone returns the error for a sandbox that has ended or never existed. Clients recognise it by
// the words "was not found".
func Gone(why string) *Error {
	return &Error{Status: http.StatusNotFound, Message: "the sandbox was not found: " + why, gone: true}
}

func invalid(format string, args ...any) *Error {
	return &Error{Status: http.StatusBadRequest, Message: fmt.Sprintf(format, args...)}
}

func unsupported(what string) *Error {
	return &Error{Status: http.StatusNotImplemented, Message: "this server is ECS, which does not support " + what}
}

// statusOfKind has the statuses of the helper's refusals. Any other kind is a failure of the server.
var statusOfKind = map[sandbox.Kind]int{
	sandbox.NoCommand: http.StatusNotFound, sandbox.NoPath: http.StatusNotFound,
	sandbox.NoProgram: http.StatusBadRequest, sandbox.NotExecutable: http.StatusBadRequest, sandbox.BadUser: http.StatusBadRequest,
	sandbox.BadWorkdir: http.StatusBadRequest, sandbox.Invalid: http.StatusBadRequest,
	sandbox.InputClosed: http.StatusPreconditionFailed, sandbox.Exists: http.StatusConflict, sandbox.Denied: http.StatusForbidden,
	sandbox.NoSpace: http.StatusInsufficientStorage, sandbox.TooMany: http.StatusTooManyRequests,
}

// codeOfStatus has the codes of Connect for statuses. Any other status is an internal error.
var codeOfStatus = map[int]connect.Code{
	http.StatusBadRequest: connect.CodeInvalidArgument, http.StatusRequestEntityTooLarge: connect.CodeInvalidArgument,
	http.StatusUnauthorized: connect.CodeUnauthenticated, http.StatusForbidden: connect.CodePermissionDenied,
	http.StatusNotFound: connect.CodeNotFound, http.StatusConflict: connect.CodeAlreadyExists,
	http.StatusPreconditionFailed: connect.CodeFailedPrecondition, http.StatusTooManyRequests: connect.CodeResourceExhausted,
	http.StatusNotImplemented: connect.CodeUnimplemented, http.StatusBadGateway: connect.CodeUnavailable,
	http.StatusServiceUnavailable: connect.CodeUnavailable,
}

// explain converts any error.
func (h *Handler) explain(r *http.Request, err error) Error {
	if refused, ok := errors.AsType[*sandbox.Error](err); ok {
		status, known := statusOfKind[refused.Kind]
		if !known {
			status = http.StatusInternalServerError
		}
		return Error{Status: status, Message: refused.Message}
	}
	known, ok := errors.AsType[*Error](err)
	if !ok {
		known = h.cluster.Explain(r, err)
	}
	e := *known
	if e.gone && Enters(r) {
		e.Status = http.StatusBadGateway // inside a sandbox, 404 means a file or a process
	}
	return e
}

// rpcError converts the error of a call of Connect.
func (h *Handler) rpcError(r *http.Request, err error) error {
	if _, ok := errors.AsType[*connect.Error](err); ok {
		return err
	}
	e := h.explain(r, err)
	code, ok := codeOfStatus[e.Status]
	if !ok {
		code = connect.CodeInternal
	}
	return connect.NewError(code, &e)
}

// errTimeout ends a call at the time limit that its client has set.
func errTimeout() error {
	return connect.NewError(connect.CodeDeadlineExceeded, context.DeadlineExceeded)
}

// Refuse answers a request with an error, in the form that its client expects.
func (h *Handler) Refuse(w http.ResponseWriter, r *http.Request, err error) {
	if isRPC(r) {
		_ = connect.NewErrorWriter().Write(w, r, h.rpcError(r, err)) // an error means that the client has disconnected
		return
	}
	e := h.explain(r, err)
	if e.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(e.RetryAfter.Seconds()))))
	}
	_ = writeJSON(w, e.Status, e) // an Error can always be encoded
}

// writeJSON answers with a JSON document. If it returns an error, it has written nothing.
func writeJSON(w http.ResponseWriter, status int, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text) // an error means that the client has disconnected
	return nil
}
