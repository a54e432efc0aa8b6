package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"ecs/control/api/route"
	"ecs/proto/api"
)

// visit implements Caller for one request of a browser. It is not safe for concurrent use.
type visit struct {
	d *Dashboard
	w http.ResponseWriter
	r *route.Request
}

// Ask implements Caller.
func (v *visit) Ask(target string, into any) error {
	k := &bufferedAnswer{header: make(http.Header)}
	if err := v.call(v.r.Context(), k, http.MethodGet, target, http.Header{}, nil); err != nil {
		return err
	}
	return k.decode(into)
}

// Post implements Caller. The audit record of the visit gets the action and the details of this request.
func (v *visit) Post(target, idempotencyKey string, body []byte, into any) error {
	header := http.Header{"Content-Type": {"application/json"}}
	if idempotencyKey != "" {
		header.Set(api.HeaderIdempotencyKey, idempotencyKey)
	}
	k := &bufferedAnswer{header: make(http.Header)}
	if err := v.call(v.r.Context(), k, http.MethodPost, target, header, body); err != nil {
		return err
	}
	return k.decode(into)
}

// Delete implements Caller.
func (v *visit) Delete(target string) error {
	k := &bufferedAnswer{header: make(http.Header)}
	if err := v.call(v.r.Context(), k, http.MethodDelete, target, http.Header{}, nil); err != nil {
		return err
	}
	return k.problem()
}

// Read implements Caller.
func (v *visit) Read(ctx context.Context, target string, from, n int64, w io.Writer) (err error) {
	defer func() {
		// A handler that fails after it has begun its answer panics with http.ErrAbortHandler.
		if p := recover(); p == any(http.ErrAbortHandler) {
			err = io.ErrUnexpectedEOF
		} else if p != nil {
			panic(p)
		}
	}()
	header := make(http.Header)
	header.Set(api.HeaderPartial, "true") // the page shows what is missing
	if n > 0 {
		header.Set("Range", fmt.Sprintf("bytes=%d-%d", from, from+n-1))
	}
	k := &bufferedAnswer{header: make(http.Header), sink: w}
	if err := v.call(ctx, k, http.MethodGet, target, header, nil); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return k.problem()
}

// Pass implements Caller. It ends early if the session does.
func (v *visit) Pass(target string) error {
	p := &forwarder{ResponseWriter: v.w, visit: v}
	header := http.Header{"Range": v.r.Header["Range"], "If-Range": v.r.Header["If-Range"]}
	header.Set(api.HeaderPartial, v.r.URL.Query().Get("partial")) // a link can't have a header
	if err := v.call(v.r.Context(), p, http.MethodGet, target, header, nil); err != nil {
		return err
	}
	if p.refused != nil {
		return p.refused.problem()
	}
	return nil
}

// call sends a request with the visitor's key to this node's own router, which checks the
// role as for every request.
func (v *visit) call(ctx context.Context, w http.ResponseWriter, method, target string, header http.Header, body []byte) error {
	r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("ask %s: %w", target, err)
	}
	r.Header, r.RemoteAddr, r.Proto, r.ProtoMajor, r.ProtoMinor = header, v.r.RemoteAddr, v.r.Proto, v.r.ProtoMajor, v.r.ProtoMinor
	inner := route.NewRequest(w, r, v.r.Start)
	inner.Caller, inner.Trace, inner.Span = v.r.Caller, v.r.Trace, v.r.Span
	inner.Host, inner.Secure = v.r.Host, v.r.Secure // a link to a port depends on how the visitor has reached this node
	v.r.RemoveDeadline()                            // the handler may wait for the leader or an agent
	v.d.API(w, inner)
	// The middleware writes the audit record from the visitor's request, so copy the inner request's results into it.
	v.r.Code = cmp.Or(inner.Code, v.r.Code)
	if method != http.MethodGet && inner.Action != route.Unrouted {
		v.r.Action, v.r.Task, v.r.Details = inner.Action, inner.Task, inner.Details
	}
	return nil
}

// bufferedAnswer buffers an answer of the API. It needs no size limit, because the API limits its JSON documents.
type bufferedAnswer struct {
	header http.Header
	status int
	body   bytes.Buffer
	sink   io.Writer // if set, it gets the body of a successful answer
}

func (k *bufferedAnswer) Header() http.Header { return k.header }

func (k *bufferedAnswer) WriteHeader(status int) {
	if k.status == 0 {
		k.status = status
	}
}

func (k *bufferedAnswer) Write(p []byte) (int, error) {
	k.WriteHeader(http.StatusOK)
	if k.sink != nil && k.status < http.StatusBadRequest {
		return k.sink.Write(p)
	}
	return k.body.Write(p)
}

func (k *bufferedAnswer) decode(into any) error {
	if err := k.problem(); err != nil {
		return err
	}
	if err := json.Unmarshal(k.body.Bytes(), into); err != nil {
		return fmt.Errorf("read a response from the API: %w", err)
	}
	return nil
}

// problem returns the error in the answer, or nil.
func (k *bufferedAnswer) problem() error {
	if k.status < http.StatusBadRequest {
		return nil
	}
	p := new(api.Problem)
	if err := json.Unmarshal(k.body.Bytes(), p); err != nil {
		return fmt.Errorf("read a problem of status %d: %w", k.status, err)
	}
	if seconds, err := strconv.Atoi(k.header.Get("Retry-After")); err == nil {
		p.RetryAfter = time.Duration(seconds) * time.Second
	}
	return p
}

// forwarder forwards an answer to the visitor, but buffers it if it is an error.
type forwarder struct {
	http.ResponseWriter
	visit   *visit
	begun   bool
	refused *bufferedAnswer
}

func (p *forwarder) WriteHeader(status int) {
	if p.begun || p.refused != nil {
		return
	}
	if status >= http.StatusBadRequest {
		p.refused = &bufferedAnswer{header: p.Header().Clone(), status: status}
		for _, name := range []string{"Content-Type", "Content-Length", "Retry-After"} {
			p.Header().Del(name)
		}
		return
	}
	p.begun = true
	p.ResponseWriter.WriteHeader(status)
}

// Write aborts the answer if the visitor is no longer signed in.
func (p *forwarder) Write(b []byte) (int, error) {
	if p.refused != nil {
		return p.refused.Write(b)
	}
	p.WriteHeader(http.StatusOK)
	if _, ok := p.visit.d.Sessions.Visitor(p.visit.r); !ok {
		panic(http.ErrAbortHandler)
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController access to the connection.
func (p *forwarder) Unwrap() http.ResponseWriter { return p.ResponseWriter }
