package api

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

const (
	// authTimeout limits how long a request waits for the check of its secret. Only old
	// keys with a slow hash take long. Clients have longer timeouts than this, so they
	// get the answer that tells them to try again.
	authTimeout = 28 * time.Second
	// writeTimeout is how long a client may take no data before the connection is closed.
	// A write timeout for the whole server would also end long polls.
	writeTimeout = 2 * time.Minute

	maxCID = 64
)

// exchange has what is known about a request while it is served.
type exchange struct {
	start      time.Time
	owner      string
	principal  access.Principal
	task       task.ID // that the request submitted, or found with its idempotency key
	route      string  // the pattern of the route, for metrics
	secure     bool    // the request came over TLS
	pause      bool    // its connection waits after the answer, see backpressure
	status     int
	code       api.Code    // of the error in the answer
	auditAttrs []slog.Attr // additional attributes for the audit record
	trace      tracing
}

type exchangeKey struct{}

func exchangeOf(r *http.Request) *exchange {
	x, _ := r.Context().Value(exchangeKey{}).(*exchange)
	return x
}

// middleware adds correlation id, authentication, log line and panic handling to next.
func (h *Handler) middleware(next http.Handler, open map[string]bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{start: h.cfg.Now(), route: "none"}
		cid := r.Header.Get(api.HeaderCID)
		if !validCID(cid) {
			cid = newCID()
		}
		ctx := context.WithValue(telemetry.WithCID(r.Context(), cid), exchangeKey{}, x)
		r = r.WithContext(ctx)
		x.secure = proxied(r, h.cfg.Proxies) || r.TLS != nil
		rec := &recorder{ResponseWriter: w, control: http.NewResponseController(w), exchange: x, streams: r.ProtoMajor > 1}
		rec.setDeadline() // replace the deadline that an earlier request on this connection set
		rec.clearDeadline()
		rec.Header().Set(api.HeaderCID, cid)
		rec.Header().Set("X-Content-Type-Options", "nosniff")
		rec.Header().Set("Cache-Control", "no-store")
		h.trace(rec, r)
		if r.ProtoMajor == 1 && (len(r.TransferEncoding) > 0 || r.ProtoMinor == 0) {
			// net/http accepts Content-Length together with chunked encoding, and ignores
			// chunked encoding in HTTP/1.0. A proxy may read such a body differently.
			// Closing the connection prevents that the rest is taken for another request
			// (request smuggling).
			rec.Header().Set("Connection", "close")
		}
		if x.secure {
			rec.Header().Set("Strict-Transport-Security", "max-age=63072000")
		}
		defer h.finish(rec, r)
		end, ok := h.admit(rec, r, open[r.URL.Path])
		if !ok {
			return
		}
		defer end()
		ctx = telemetry.WithOwner(r.Context(), x.owner)
		if x.owner != "" {
			active, release := h.active.add(ctx, x.principal, h.cfg.Auth.StillValid)
			defer release()
			ctx = active
		}
		r = r.WithContext(ctx)
		if ctx.Err() != nil {
			h.fail(rec, r, ctx.Err())
			return
		}
		next.ServeHTTP(rec, r)
	})
}

// finish logs a request and updates the metrics, also if its handler panicked.
func (h *Handler) finish(rec *recorder, r *http.Request) {
	x := rec.exchange
	panicked := recover()
	aborted := panicked == any(http.ErrAbortHandler)
	begun := x.status != 0
	if panicked != nil && !aborted {
		h.cfg.Log.ErrorContext(r.Context(), "handler panicked", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
		if !begun {
			h.problem(rec, r, &api.Problem{Code: api.CodeInternal})
		}
	}
	took := h.cfg.Now().Sub(x.start)
	h.stats.request(x, r.Method, took)
	h.audit.request(r, x, took)
	x.trace.end(r.Method+" "+x.route, telemetry.CID(r.Context()), x.status)
	h.logRequest(r, x, took, aborted)
	if panicked != nil && (aborted || begun) {
		panic(http.ErrAbortHandler) // the answer is incomplete, so close the connection
	}
	if x.pause {
		h.pressure.pause(rec, r, h.attached.closing)
	}
}

// logRequest logs a request. Some refused requests are left out, see refusalSampler.
func (h *Handler) logRequest(r *http.Request, x *exchange, took time.Duration, aborted bool) {
	level := slog.LevelDebug
	if r.Method != http.MethodGet && r.Method != http.MethodHead || x.status >= http.StatusInternalServerError {
		level = slog.LevelInfo
	}
	if !h.cfg.Log.Enabled(r.Context(), level) {
		return
	}
	line := make([]slog.Attr, 0, 10) // the maximum number of attributes
	line = append(line, slog.String("method", r.Method), slog.String("path", r.URL.Path), slog.Int("status", x.status),
		slog.String("owner", x.owner), slog.Duration("took", took), slog.Bool("aborted", aborted))
	if x.principal.Key != x.owner {
		line = append(line, slog.String("key", x.principal.Key))
	}
	if x.refused() {
		leftOut, ok := h.refusals.allow(x.principal.Key)
		if !ok {
			return
		}
		if leftOut > 0 {
			line = append(line, slog.Int64("left_out", leftOut))
		}
	}
	if id := telemetry.TraceID(x.trace.parent); id != "" {
		line = append(line, slog.String("trace", id))
	}
	if x.task != "" {
		line = append(line, slog.String("task", string(x.task)))
	}
	h.cfg.Log.LogAttrs(r.Context(), level, "request", line...)
}

// errNoCredentials is the answer to requests without credentials, and errWrongCredentials
// to those with wrong ones. The latter does not tell whether the key exists.
func errNoCredentials() error {
	return &api.Problem{Code: api.CodeUnauthorized, Detail: "the request has no credentials; send a key and its secret with HTTP Basic authentication"}
}

func errWrongCredentials() error {
	return &api.Problem{Code: api.CodeUnauthorized, Detail: "the key or the secret is wrong, or the key was revoked or belongs to another cluster"}
}

// authenticate returns the principal of the caller.
func (h *Handler) authenticate(r *http.Request, key, secret string, given bool) (access.Principal, error) {
	if !given {
		return access.Principal{}, errNoCredentials()
	}
	ctx, cancel := context.WithTimeout(r.Context(), authTimeout)
	defer cancel()
	who, err := h.cfg.Auth.Authenticate(ctx, auth.Attempt{Key: key, Secret: secret, From: addressOf(r)})
	switch {
	case err == nil:
		return who, nil
	case errors.Is(err, auth.ErrWrongSecret):
		return access.Principal{}, errWrongCredentials()
	case errors.Is(err, auth.ErrBehind):
		return access.Principal{}, &api.Problem{Code: api.CodeNoLeader, Detail: "this node can't check the key now; try again or use another node"}
	case ctx.Err() != nil && r.Context().Err() == nil:
		return access.Principal{}, &api.Problem{Code: api.CodeBusy, Detail: "too many requests wait for the check of their secret; try again"}
	}
	return access.Principal{}, err
}

// validCID reports whether a string from a client is safe as a correlation id in headers,
// logs and the replicated state.
func validCID(cid string) bool {
	if cid == "" || len(cid) > maxCID {
		return false
	}
	return strings.Trim(cid, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == ""
}

func newCID() string {
	b := make([]byte, 16)
	_, _ = rand.Read(b) // never returns an error, see crypto/rand
	return hex.EncodeToString(b)
}

// recorder records the status and sets a deadline for each write.
type recorder struct {
	http.ResponseWriter
	control  *http.ResponseController
	exchange *exchange
	// streams is true for HTTP/2. There, an expired deadline ends the request even if
	// nothing is being written, so it is only set during writes. With HTTP/1 it stays set
	// until the next write, for data that is still buffered.
	streams bool
}

// WriteHeader records and sends the status.
func (rec *recorder) WriteHeader(status int) {
	if rec.exchange.status == 0 {
		rec.exchange.status = status
	}
	rec.setDeadline()
	defer rec.clearDeadline()
	rec.ResponseWriter.WriteHeader(status)
}

// Write fails if the client takes no data for writeTimeout.
func (rec *recorder) Write(p []byte) (int, error) {
	if rec.exchange.status == 0 {
		rec.exchange.status = http.StatusOK
	}
	rec.setDeadline()
	defer rec.clearDeadline()
	return rec.ResponseWriter.Write(p)
}

// setDeadline sets the deadline before a write. Call clearDeadline after the write.
func (rec *recorder) setDeadline() {
	_ = rec.control.SetWriteDeadline(time.Now().Add(writeTimeout)) // fails only with the writers of tests, which have no deadlines
}

func (rec *recorder) clearDeadline() {
	if rec.streams {
		_ = rec.control.SetWriteDeadline(time.Time{}) // fails only with the writers of tests, which have no deadlines
	}
}

// FlushError sends buffered data to the client.
func (rec *recorder) FlushError() error {
	rec.setDeadline()
	defer rec.clearDeadline()
	return rec.control.Flush()
}

// Unwrap gives http.ResponseController access to the connection.
func (rec *recorder) Unwrap() http.ResponseWriter { return rec.ResponseWriter }

// removeReadDeadline removes the read deadline, which would otherwise end the request's
// context, for handlers that take long.
func removeReadDeadline(w http.ResponseWriter) {
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // fails only with the writers of tests, which have no deadlines
}
