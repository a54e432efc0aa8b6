package api

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/api/limit"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

const (
	// writeTimeout is how long a client may take no data before the connection is closed.
	// A write timeout for the whole server would also end long polls.
	writeTimeout = 2 * time.Minute
	// maxCID is the maximum length of a correlation id.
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
	pause      bool    // its connection waits after the answer, see limit.Backpressure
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

// refused reports whether credentials, role or a limit were the reason for a refusal.
func (x *exchange) refused() bool {
	return x.status == http.StatusUnauthorized || x.status == http.StatusForbidden || x.status == http.StatusTooManyRequests ||
		slices.Contains([]api.Code{api.CodeQueueFull, api.CodeBusy,
			api.CodeUnauthorized, api.CodeForbidden, api.CodeRateLimited}, x.code) // the streams of E2B's clients refuse with the status 200
}

// middleware does what every request needs before and after its route: it sets the
// correlation id and common headers, has the gate check the caller, handles panics, and
// reports the result to the observer.
type middleware struct {
	next      http.Handler
	pages     *pageHandler // nil if there is no dashboard
	e2b       *e2b.Handler
	gate      *gate
	active    *activeRequests
	discarder *discarder
	problems  *problemWriter
	observer  *observer
	policy    func() *Policy
	pressure  *limit.Backpressure
	stopping  <-chan struct{} // closed when the node shuts down
	now       func() time.Time
	log       *slog.Logger
}

// ServeHTTP implements http.Handler.
func (m *middleware) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	x := &exchange{start: m.now(), route: "none"}
	cid := r.Header.Get(api.HeaderCID)
	if !validCID(cid) {
		cid = randomHex()
	}
	ctx := context.WithValue(telemetry.WithCID(r.Context(), cid), exchangeKey{}, x)
	r = r.WithContext(ctx)
	x.secure = limit.ResolveClient(r, m.policy().Proxies) || r.TLS != nil
	rec := &recorder{ResponseWriter: w, control: http.NewResponseController(w), exchange: x, streams: r.ProtoMajor > 1}
	rec.setDeadline() // replace the deadline that an earlier request on this connection set
	rec.clearDeadline()
	rec.Header().Set(api.HeaderCID, cid)
	rec.Header().Set("X-Content-Type-Options", "nosniff")
	rec.Header().Set("Cache-Control", "no-store")
	m.observer.startTrace(rec, r)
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
	defer m.finish(rec, r)
	to := m.entranceOf(r)
	end, ok := m.admit(rec, r, to)
	if !ok {
		return
	}
	defer end()
	ctx = telemetry.WithOwner(r.Context(), x.owner)
	if x.owner != "" {
		active, release := m.active.add(ctx, x.principal)
		defer release()
		ctx = active
	}
	r = r.WithContext(ctx)
	if ctx.Err() != nil {
		to.refuse(rec, r, ctx.Err())
		return
	}
	to.next.ServeHTTP(rec, r)
}

// entrance is how one kind of request is checked, refused and served.
type entrance struct {
	check  func(http.ResponseWriter, *http.Request) (end func(), err error)
	refuse func(http.ResponseWriter, *http.Request, error)
	next   http.Handler
}

// entranceOf tells the dashboard, E2B's API and the API itself apart.
func (m *middleware) entranceOf(r *http.Request) entrance {
	switch {
	case m.pages != nil && strings.HasPrefix(r.URL.Path, PagesPath):
		return entrance{m.gate.admitVisitor, m.pages.refuse, m.next}
	case e2b.Owns(r):
		exchangeOf(r).route = m.e2b.Route(r)
		return entrance{m.gate.admitE2B, m.e2b.Refuse, m.e2b}
	}
	return entrance{m.gate.admitCaller, m.problems.fail, m.next}
}

// admit has the gate check a request. If the request is refused, admit sends the answer and
// returns false. Otherwise, the caller must call end when the request is done.
func (m *middleware) admit(w http.ResponseWriter, r *http.Request, to entrance) (end func(), ok bool) {
	end, err := to.check(w, r)
	if err != nil {
		m.discarder.discardBody(w, r)
		to.refuse(w, r, err)
	}
	return end, err == nil
}

// finish logs a request and updates the metrics, also if its handler panicked.
func (m *middleware) finish(rec *recorder, r *http.Request) {
	x := rec.exchange
	panicked := recover()
	aborted := panicked == any(http.ErrAbortHandler)
	begun := x.status != 0
	if panicked != nil && !aborted {
		m.log.ErrorContext(r.Context(), "handler panicked", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
		if !begun {
			m.problems.fail(rec, r, &api.Problem{Code: api.CodeInternal})
		}
	}
	m.observer.finished(r, m.now().Sub(x.start), aborted)
	if panicked != nil && (aborted || begun) {
		panic(http.ErrAbortHandler) // the answer is incomplete, so close the connection
	}
	if x.pause {
		m.pressure.Pause(rec, r, m.stopping)
	}
}

// validCID reports whether a string from a client is safe as a correlation id in headers,
// logs and the replicated state.
func validCID(cid string) bool {
	if cid == "" || len(cid) > maxCID {
		return false
	}
	return strings.Trim(cid, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-") == ""
}

// randomHex returns 128 random bits in hex.
func randomHex() string {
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

// Flush implements http.Flusher, which Connect requires for streams. The next write reports an error.
func (rec *recorder) Flush() { _ = rec.FlushError() }

// Unwrap gives http.ResponseController access to the connection.
func (rec *recorder) Unwrap() http.ResponseWriter { return rec.ResponseWriter }
