// Package telemetry provides structured logs, the correlation id that connects the log lines of one request,
// and a buffer of the most recent log lines. It starts no goroutine: the owner of an AsyncWriter calls its Run.
//
// ecs-fence imports this package, so whatever needs gRPC or Prometheus belongs in the packages below it.
package telemetry

import (
	"context"
	"io"
	"log/slog"
	"strings"
)

// CIDKey is the log attribute of the correlation id, CIDMetadata its key in gRPC
// metadata. OwnerKey is the attribute for the owner of a line. Lines that have neither an
// owner nor the attribute "task" are visible to operators only.
const (
	CIDKey      = "cid"
	CIDMetadata = "ecs-cid"
	OwnerKey    = "owner"
)

// NewLogger returns a logger that writes JSON lines from level upwards to w, each with
// attrs and with the correlation id and the owner from the context. Attributes with the
// name of a secret are redacted; see Redacted. If w is an AsyncWriter, or a Ring in front
// of one, warnings and errors are written before the call returns.
func NewLogger(w io.Writer, level slog.Level, attrs ...slog.Attr) *slog.Logger {
	var to slog.Handler = slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level, ReplaceAttr: redact})
	if f, ok := w.(flusher); ok {
		to = flushWarnings{to, f}
	}
	return slog.New(withContext(to).WithAttrs(attrs))
}

// NewLoggerWithRing is like NewLogger and also keeps the lines in a Ring of
// DefaultRingBytes.
func NewLoggerWithRing(w io.Writer, level slog.Level, attrs ...slog.Attr) (*slog.Logger, *Ring) {
	ring := NewRing(w, DefaultRingBytes)
	return NewLogger(ring, level, attrs...), ring
}

type (
	cidContext   struct{}
	ownerContext struct{}
)

// WithCID returns a context with the correlation id of the request.
func WithCID(ctx context.Context, cid string) context.Context {
	return context.WithValue(ctx, cidContext{}, cid)
}

// CID returns the correlation id of ctx, or "".
func CID(ctx context.Context) string {
	cid, _ := ctx.Value(cidContext{}).(string)
	return cid
}

// WithOwner returns a context with the owner of the request.
func WithOwner(ctx context.Context, owner string) context.Context {
	return context.WithValue(ctx, ownerContext{}, owner)
}

// contextHandler adds the correlation id and the owner from the context to records
// without them.
type contextHandler struct {
	next slog.Handler
	// cid and owner: the logger already has the attribute. grouped: an added attribute
	// would be inside a group, where it is not found.
	cid, owner, grouped bool
}

func withContext(next slog.Handler) slog.Handler { return contextHandler{next: next} }

func (h contextHandler) Enabled(ctx context.Context, l slog.Level) bool {
	return h.next.Enabled(ctx, l)
}

func (h contextHandler) Handle(ctx context.Context, r slog.Record) error {
	cid := CID(ctx)
	owner, _ := ctx.Value(ownerContext{}).(string)
	addCID, addOwner := cid != "" && !h.cid, owner != "" && !h.owner
	if h.grouped || !addCID && !addOwner {
		return h.next.Handle(ctx, r)
	}
	r.Attrs(func(a slog.Attr) bool {
		addCID = addCID && a.Key != CIDKey
		addOwner = addOwner && a.Key != OwnerKey
		return addCID || addOwner
	})
	r = r.Clone()
	if addCID {
		r.AddAttrs(slog.String(CIDKey, cid))
	}
	if addOwner {
		r.AddAttrs(slog.String(OwnerKey, owner))
	}
	return h.next.Handle(ctx, r)
}

func (h contextHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.next = h.next.WithAttrs(attrs)
	for _, a := range attrs {
		h.cid = h.cid || a.Key == CIDKey && !h.grouped
		h.owner = h.owner || a.Key == OwnerKey && !h.grouped
	}
	return h
}

func (h contextHandler) WithGroup(name string) slog.Handler {
	if name == "" {
		return h
	}
	h.next, h.grouped = h.next.WithGroup(name), true
	return h
}

// TraceID returns the trace id of a W3C traceparent, or "" if it is not valid.
func TraceID(parent string) string {
	if !SaneTrace(parent) {
		return ""
	}
	return parent[3:35]
}

// SaneTrace reports whether text is a valid W3C traceparent, of version 00 or a
// compatible later one.
func SaneTrace(text string) bool {
	if len(text) < 55 || len(text) > 55 && (text[:2] == "00" || text[55] != '-') || len(text) > 256 || text[:2] == "ff" {
		return false
	}
	for i, c := range []byte(text[:55]) {
		if i == 2 || i == 35 || i == 52 {
			if c != '-' {
				return false
			}
		} else if !strings.ContainsRune("0123456789abcdef", rune(c)) {
			return false
		}
	}
	return strings.Trim(text[3:35], "0") != "" && strings.Trim(text[36:52], "0") != ""
}
