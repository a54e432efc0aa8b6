package api

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"ecs/control/api/limit"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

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

func newRefusalSampler() *refusalSampler { return &refusalSampler{limiter: limit.New(maxCallers)} }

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
	argv   bool             // write command lines in clear text
	mac    func([]byte) []byte

	refused *refusalSampler
}

func newAuditor(cfg *Config) auditor {
	return auditor{stream: cfg.Audit, argv: cfg.AuditArgv, mac: cfg.Sealer.MAC, refused: newRefusalSampler()}
}

// started records that a request had an effect before its answer is complete. The answer
// may take long or fail. Another record has the result.
func (a *auditor) started(r *http.Request, x *exchange) {
	if a.stream == nil {
		return
	}
	a.note(r, x, "begun", a.requestAttrs(r, x))
}

// refused reports whether credentials, role or a limit were the reason for a refusal.
func (x *exchange) refused() bool {
	return x.status == http.StatusUnauthorized || x.status == http.StatusForbidden || x.status == http.StatusTooManyRequests ||
		x.code == api.CodeQueueFull || x.code == api.CodeBusy
}

// request records changes and refused requests. Successful reads are only in the log.
func (a *auditor) request(r *http.Request, x *exchange, took time.Duration) {
	if a.stream == nil {
		return
	}
	read := (r.Method == http.MethodGet || r.Method == http.MethodHead) && !strings.HasSuffix(x.route, "/attach")
	if read && !x.refused() {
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
	if a.stream == nil {
		return nil
	}
	attrs := []slog.Attr{slog.String("image", s.Image), slog.String("network", string(s.Network)), slog.String("user", s.User)}
	if s.Isolation != "" {
		attrs = append(attrs, slog.String("isolation", string(s.Isolation)))
	}
	if s.DefaultCaps {
		attrs = append(attrs, slog.String("capabilities", capabilitySet(s)))
	}
	if len(s.CapAdd) > 0 {
		attrs = append(attrs, slog.Any("cap_add", s.CapAdd))
	}
	if a.argv {
		return append(attrs, slog.Any("entrypoint", s.Entrypoint), slog.Any("argv", s.Command))
	}
	text, err := json.Marshal([][]string{s.Entrypoint, s.Command})
	if err != nil { // can't happen with strings
		return attrs
	}
	return append(attrs, slog.String("argv_hash", hex.EncodeToString(a.mac(text))))
}

func host(addr string) string {
	if h, _, err := net.SplitHostPort(addr); err == nil {
		return h
	}
	return addr
}
