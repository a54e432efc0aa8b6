package api

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/api/limit"
	"ecs/control/codec"
	"ecs/internal/access"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// Traces exports spans of requests; see tracing.Tracer.
type Traces interface {
	// Request starts the span of a request. It returns the span's traceparent, a function
	// that adds a completed part of the request, and one that ends the span.
	Request(h http.Header, at time.Time) (parent string, part func(name string, from, to time.Time), end func(name, cid string, status int))
}

// tracing is the trace context of a request.
type tracing struct {
	parent string // W3C traceparent for everything that the request causes; empty if there is no trace
	part   func(name string, from, to time.Time)
	end    func(name, cid string, status int)
}

// observer reports each request in the log, the metrics, the audit stream and its trace.
type observer struct {
	log      *slog.Logger
	refusals *refusalSampler // for the lines of the log
	audit    *auditor
	stats    stats
	traces   Traces // may be nil
}

// startTrace reads the caller's trace context. If spans are exported, the request gets a span
// of its own, and its traceparent is sent to the caller.
func (o *observer) startTrace(w http.ResponseWriter, r *http.Request) {
	x := exchangeOf(r)
	x.trace = tracing{part: func(string, time.Time, time.Time) {}, end: func(string, string, int) {}}
	if o.traces != nil && strings.HasPrefix(r.URL.Path, "/v") {
		x.trace.parent, x.trace.part, x.trace.end = o.traces.Request(r.Header, x.start)
		w.Header().Set(api.HeaderTrace, x.trace.parent)
		return
	}
	if values := r.Header.Values("Traceparent"); len(values) == 1 && telemetry.SaneTrace(values[0]) {
		x.trace.parent = values[0][:55] // the fields of version 00; later versions may add more
	}
}

// finished reports a request that has been answered or aborted.
func (o *observer) finished(r *http.Request, took time.Duration, aborted bool) {
	x := exchangeOf(r)
	o.stats.request(x, r.Method, took)
	o.audit.request(r, x, took)
	x.trace.end(r.Method+" "+x.route, telemetry.CID(r.Context()), x.status)
	o.logRequest(r, x, took, aborted)
}

// logRequest logs a request. Some refused requests are left out, see refusalSampler.
func (o *observer) logRequest(r *http.Request, x *exchange, took time.Duration, aborted bool) {
	level := slog.LevelDebug
	if r.Method != http.MethodGet && r.Method != http.MethodHead && !x.keystroke() || x.status >= http.StatusInternalServerError {
		level = slog.LevelInfo
	}
	if !o.log.Enabled(r.Context(), level) {
		return
	}
	line := make([]slog.Attr, 0, 10) // the maximum number of attributes
	line = append(line, slog.String("method", r.Method), slog.String("path", r.URL.Path), slog.Int("status", x.status),
		slog.String("owner", x.owner), slog.Duration("took", took), slog.Bool("aborted", aborted))
	if x.principal.Key != x.owner {
		line = append(line, slog.String("key", x.principal.Key))
	}
	if x.refused() {
		leftOut, ok := o.refusals.allow(x.principal.Key)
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
	o.log.LogAttrs(r.Context(), level, "request", line...)
}

// The metrics of the HTTP API:
//
// http.requests     counter   requests by route, method and status
// http.duration_ms  sample    duration of requests by route
// tasks.answered    counter   finished tasks returned to a waiting caller, by outcome
// tasks.overhead_ms sample    their total time without the run time of the program
//
// No label has a value that callers choose, such as a task or a key.
type stats struct{ sink *metrics.Metrics }

func (s stats) request(x *exchange, method string, took time.Duration) {
	if s.sink == nil {
		return
	}
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete:
	default:
		method = "other"
	}
	route := metrics.Label{Name: "route", Value: x.route}
	s.sink.IncrCounterWithLabels([]string{"http", "requests"}, 1, []metrics.Label{route,
		{Name: "method", Value: method}, {Name: "status", Value: strconv.Itoa(x.status)}})
	s.sink.AddSampleWithLabels([]string{"http", "duration_ms"}, millis(took), []metrics.Label{route})
}

func (s stats) answered(outcome task.Outcome, overhead time.Duration) {
	if s.sink == nil {
		return
	}
	s.sink.IncrCounterWithLabels([]string{"tasks", "answered"}, 1, []metrics.Label{{Name: "outcome", Value: string(outcome)}})
	s.sink.AddSample([]string{"tasks", "overhead_ms"}, millis(overhead))
}

func millis(d time.Duration) float32 { return float32(d) / float32(time.Millisecond) }

// Refused requests could fill the disk with audit records and log lines. So only this
// many a second are written for each key, and for all requests without a valid key
// together. The number of records left out is written with the next one.
const (
	refusedRate  = 10
	refusedBurst = 100
)

// refusalSampler decides which refused requests are written.
type refusalSampler struct {
	limiter *limit.Limiter
	leftOut atomic.Int64
}

func newRefusalSampler() *refusalSampler {
	return &refusalSampler{limiter: limit.New(limit.MaxCallers)}
}

// allow reports whether the next refused request of a key is written, and how many were
// left out before it. The key is empty for requests without a valid one.
func (s *refusalSampler) allow(key string) (leftOut int64, ok bool) {
	if _, err := s.limiter.Take(key, limit.Bound{Rate: refusedRate, Burst: refusedBurst}, [2]string{}, time.Now()); err != nil {
		s.leftOut.Add(1)
		return 0, false
	}
	return s.leftOut.Swap(0), true
}

// auditor writes audit records of requests and their results.
type auditor struct {
	stream *telemetry.Audit // nil: no audit
	policy func() *Policy
	mac    func([]byte) []byte

	refused *refusalSampler
}

// started records that a request had an effect before its answer is complete. The answer
// may take long or fail. Another record has the result.
func (a *auditor) started(r *http.Request, x *exchange) {
	if !a.stream.On() {
		return
	}
	a.note(r, x, "begun", a.requestAttrs(r, x))
}

// auditedReads are the routes for GET that reach into a task.
var auditedReads = map[string]bool{
	"/v2/tasks/:id/attach": true, "/v2/tasks/:id/file": true, "/v2/tasks/:id/archive": true, "/v2/tasks/:id/ports/:port": true,
	"/files": true, // of E2B's API
}

// keystroke reports whether a request is one of the many that a terminal makes for a single command.
func (x *exchange) keystroke() bool {
	return x.route == "/v2/tasks/:id/exec/:name/input" || x.route == "/v2/tasks/:id/exec/:name/resize" ||
		x.route == "/process.Process/SendInput" || x.route == "/process.Process/Update" // of E2B's API
}

// request records changes, auditedReads and refused requests. Other reads and keystrokes are only in the log.
func (a *auditor) request(r *http.Request, x *exchange, took time.Duration) {
	if !a.stream.On() {
		return
	}
	read := (r.Method == http.MethodGet || r.Method == http.MethodHead) && !auditedReads[x.route]
	if (read || x.keystroke()) && !x.refused() {
		return
	}
	attrs := append(a.requestAttrs(r, x), slog.Int("status", x.status), slog.Duration("took", took))
	if x.refused() {
		leftOut, ok := a.refused.allow(x.principal.Key)
		if !ok {
			return
		}
		if leftOut > 0 {
			attrs = append(attrs, slog.Int64("left_out", leftOut))
		}
	}
	if x.code != "" {
		attrs = append(attrs, slog.String("code", string(x.code)))
	}
	a.note(r, x, "request", attrs)
}

// requestAttrs returns the attributes that every record has: the caller and the request.
func (a *auditor) requestAttrs(r *http.Request, x *exchange) []slog.Attr {
	attrs := []slog.Attr{slog.String("who", x.principal.Key), slog.String("from", host(r.RemoteAddr)),
		slog.String("method", r.Method), slog.String("action", x.route), slog.String("path", r.URL.Path)}
	if team, ok := access.TeamOf(x.owner); ok {
		attrs = append(attrs, slog.String("team", team))
	}
	return attrs
}

func (a *auditor) note(r *http.Request, x *exchange, what string, attrs []slog.Attr) {
	if x.task != "" {
		attrs = append(attrs, slog.String("task", string(x.task)))
	}
	a.stream.Note(r.Context(), what, append(attrs, x.auditAttrs...)...)
}

// flush writes how many records were left out since the last one.
func (a *auditor) flush(ctx context.Context) {
	if n := a.refused.leftOut.Swap(0); n > 0 {
		a.stream.Note(ctx, "records left out", slog.Int64("left_out", n))
	}
}

// taskAttrs describes a submitted task. A command line may contain secrets. Unless
// AuditArgv is set, the record has a hash of it, made with the cluster's key: equal
// command lines have equal hashes, and nobody without the key can test guesses.
func (a *auditor) taskAttrs(s *task.Spec) []slog.Attr {
	if !a.stream.On() {
		return nil
	}
	attrs := []slog.Attr{slog.String("image", s.Image), slog.String("network", string(s.Network)), slog.String("user", s.User)}
	if s.Isolation != "" {
		attrs = append(attrs, slog.String("isolation", string(s.Isolation)))
	}
	if s.Exec {
		attrs = append(attrs, slog.Bool("exec", true), slog.Bool("idle", s.Idle))
	}
	if s.DefaultCaps {
		attrs = append(attrs, slog.String("capabilities", codec.CapabilitySet(s)))
	}
	if len(s.CapAdd) > 0 {
		attrs = append(attrs, slog.Any("cap_add", s.CapAdd))
	}
	if a.policy().AuditArgv {
		return append(attrs, slog.Any("entrypoint", s.Entrypoint), slog.Any("argv", s.Command))
	}
	return append(attrs, a.argvHash(s.Entrypoint, s.Command))
}

// commandAttrs is like taskAttrs for a command in a running task.
func (a *auditor) commandAttrs(c sandbox.Command) []slog.Attr {
	if !a.stream.On() {
		return nil
	}
	attrs := []slog.Attr{slog.String("command", c.Name), slog.String("user", c.User)}
	if a.policy().AuditArgv {
		return append(attrs, slog.Any("argv", c.Argv))
	}
	return append(attrs, a.argvHash(nil, c.Argv))
}

func (a *auditor) argvHash(entrypoint, command []string) slog.Attr {
	text, _ := json.Marshal([][]string{entrypoint, command}) // can't fail with strings
	return slog.String("argv_hash", hex.EncodeToString(a.mac(text)))
}

func host(addr string) string {
	if h, _, err := net.SplitHostPort(addr); err == nil {
		return h
	}
	return addr
}
