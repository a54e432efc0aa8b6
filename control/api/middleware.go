package api

import (
	"fmt"
	"net/http"
	"runtime/debug"
	"slices"
	"time"

	"ecs/control/api/connection"
	"ecs/control/api/ports"
	"ecs/control/api/route"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// writeTimeout is how long a write may wait for a client that does not read, before the connection is closed.
// A write timeout for the whole server would also end long polls.
const writeTimeout = 2 * time.Minute

// middleware does what every request needs before and after its route: it sets the correlation id and
// common headers, has the caller checked and counted, handles panics, and reports the result to the observer.
type middleware struct {
	env      *route.Env
	routers  []*router // the first one that owns a request serves it; the last one owns all
	admitter *admitter
	active   *activeRequests
	observer *observer
	keyUsed  func(key string)
}

// ServeHTTP implements http.Handler.
func (m *middleware) ServeHTTP(w http.ResponseWriter, plain *http.Request) {
	cid := plain.Header.Get(api.HeaderCID)
	if !route.ValidID(cid) {
		cid = route.RandomHex()
	}
	plain = plain.WithContext(telemetry.WithCID(plain.Context(), cid))
	r := route.NewRequest(w, plain, m.env.Now())
	r.Secure = connection.ResolveClient(plain, m.env.Policy().Proxies) || r.TLS != nil
	rec := &recorder{ResponseWriter: w, control: http.NewResponseController(w), request: r, streams: r.ProtoMajor > 1}
	rec.setDeadline() // replace the deadline that an earlier request on this connection set
	rec.clearDeadline()
	rec.Header().Set(api.HeaderCID, cid)
	rec.Header().Set("X-Content-Type-Options", "nosniff")
	rec.Header().Set("Cache-Control", "no-store")
	if r.ProtoMajor == 1 && (len(r.TransferEncoding) > 0 || r.ProtoMinor == 0) {
		// net/http accepts Content-Length together with chunked encoding, and ignores
		// chunked encoding in HTTP/1.0. A proxy may read such a body differently.
		// Closing the connection keeps leftover bytes of the body from being parsed as
		// another request (request smuggling).
		rec.Header().Set("Connection", "close")
	}
	if r.Secure {
		rec.Header().Set("Strict-Transport-Security", "max-age=63072000")
	}
	ports.NameTarget(plain, m.env.Policy().Ports.Domain)
	defer m.finish(rec, r, m.observer.startTrace(rec, r))
	to := m.routers[slices.IndexFunc(m.routers, func(t *router) bool { return t.Owns(plain) })]
	to.find(rec, r)
	end, err := m.admitter.admit(r, &to.Protocol)
	if err != nil {
		m.admitter.drain(r)
		to.Refuse(rec, r, err)
		return
	}
	defer end()
	ctx := telemetry.WithOwner(r.Context(), r.Caller.Owner)
	if r.Caller.Owner != "" {
		m.keyUsed(r.Caller.Key)
		active, release := m.active.add(ctx, r.Caller)
		defer release()
		ctx = active
	}
	r.Request = plain.WithContext(ctx)
	defer func() { r.Request = plain }() // finish must not use the context that release cancels
	if ctx.Err() != nil {
		to.Refuse(rec, r, ctx.Err())
		return
	}
	to.serve(rec, r)
}

// finish logs a request and updates the metrics, also if its handler panicked.
func (m *middleware) finish(rec *recorder, r *route.Request, endTrace func(name, cid string, status int)) {
	panicked := recover()
	aborted := panicked == any(http.ErrAbortHandler)
	begun := r.Status != 0
	if panicked != nil && !aborted {
		m.env.Log.ErrorContext(r.Context(), "handler panicked", "panic", fmt.Sprint(panicked), "stack", string(debug.Stack()))
		if !begun {
			m.env.Problems.Write(rec, r, &api.Problem{Code: api.CodeInternal})
		}
	}
	endTrace(r.Method+" "+r.Action, telemetry.CID(r.Context()), r.Status)
	m.observer.finished(r, m.env.Now().Sub(r.Start), aborted)
	if panicked != nil && (aborted || begun) {
		panic(http.ErrAbortHandler) // the answer is incomplete, so close the connection
	}
	if r.Pause {
		m.env.Submitter.Pressure.Pause(rec, r.Request, m.env.State.Stopping)
	}
}

// recorder records the status and sets a deadline for each write.
type recorder struct {
	http.ResponseWriter
	control *http.ResponseController
	request *route.Request
	// streams is true for HTTP/2. There, an expired deadline ends the request even if
	// nothing is being written, so it is only set during writes. With HTTP/1 it stays set
	// until the next write, for data that is still buffered.
	streams bool
}

// WriteHeader records and sends the status.
func (rec *recorder) WriteHeader(status int) {
	if rec.request.Status == 0 {
		rec.request.Status = status
	}
	rec.setDeadline()
	defer rec.clearDeadline()
	rec.ResponseWriter.WriteHeader(status)
}

// Write fails if the client takes no data for writeTimeout.
func (rec *recorder) Write(p []byte) (int, error) {
	if rec.request.Status == 0 {
		rec.request.Status = http.StatusOK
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

// Flush implements http.Flusher, which Connect requires for streams. If the flush fails, the next write reports the error.
func (rec *recorder) Flush() { _ = rec.FlushError() }

// Unwrap gives http.ResponseController access to the connection.
func (rec *recorder) Unwrap() http.ResponseWriter { return rec.ResponseWriter }
