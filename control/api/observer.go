package api

import (
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// Traces exports spans of requests; see tracing.Tracer.
type Traces interface {
	// Request starts the span of a request. It returns the span's traceparent, a function
	// that adds a completed part of the request, and one that ends the span.
	Request(h http.Header, at time.Time) (parent string, part func(name string, from, to time.Time), end func(name, cid string, status int))
}

// observer reports each request in the log, the metrics, the audit stream and its trace.
type observer struct {
	log      *slog.Logger
	refusals *route.Sampler // limits how many refused requests are logged
	audit    *route.Auditor
	stats    *metrics.Metrics
	traces   Traces // may be nil
}

// startTrace reads the caller's trace context. If spans are exported, the request gets a span
// of its own, and its traceparent is sent to the caller.
func (o *observer) startTrace(w http.ResponseWriter, r *route.Request) (end func(name, cid string, status int)) {
	if o.traces != nil && strings.HasPrefix(r.URL.Path, "/v") && r.Header.Get(porttoken.HeaderTask) == "" {
		r.Trace, r.Span, end = o.traces.Request(r.Header, r.Start)
		w.Header().Set(api.HeaderTrace, r.Trace)
		return end
	}
	if values := r.Header.Values("Traceparent"); len(values) == 1 && telemetry.SaneTrace(values[0]) {
		r.Trace = values[0][:55] // the fields of version 00; later versions may add more
	}
	return func(string, string, int) {}
}

// finished reports a request that has been answered or aborted. No label of a metric has a value that callers choose.
func (o *observer) finished(r *route.Request, took time.Duration, aborted bool) {
	method, action := r.Method, metrics.Label{Name: "route", Value: r.Action}
	if !slices.Contains([]string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodDelete}, method) {
		method = "other"
	}
	status := strconv.Itoa(r.Status)
	if r.Relayed {
		status = "relayed" // the errors of a task's server must not raise the alerts about the API
	}
	o.stats.IncrCounterWithLabels([]string{"http", "requests"}, 1, []metrics.Label{action,
		{Name: "method", Value: method}, {Name: "status", Value: status}})
	o.stats.AddSampleWithLabels([]string{"http", "duration_ms"}, float32(took.Seconds()*1000), []metrics.Label{action})
	o.audit.Ended(r, took)
	o.logRequest(r, took, aborted)
}

// logRequest logs a request. Some refused requests are left out, see route.Sampler.
func (o *observer) logRequest(r *route.Request, took time.Duration, aborted bool) {
	level := slog.LevelDebug
	if !r.Routine() || r.Status >= http.StatusInternalServerError && !r.Relayed {
		level = slog.LevelInfo
	}
	if !o.log.Enabled(r.Context(), level) {
		return
	}
	line := make([]slog.Attr, 0, 10) // the maximum number of attributes
	line = append(line, slog.String("method", r.Method), slog.String("path", r.URL.Path), slog.Int("status", r.Status),
		slog.String("owner", r.Caller.Owner), slog.Duration("took", took), slog.Bool("aborted", aborted))
	if r.Caller.Key != r.Caller.Owner {
		line = append(line, slog.String("key", r.Caller.Key))
	}
	line, write := o.refusals.Sample(r, line)
	if !write {
		return
	}
	if id := telemetry.TraceID(r.Trace); id != "" {
		line = append(line, slog.String("trace", id))
	}
	if r.Task != "" {
		line = append(line, slog.String("task", string(r.Task)))
	}
	o.log.LogAttrs(r.Context(), level, "request", line...)
}
