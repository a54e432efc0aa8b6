package api

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"ecs/proto/api"
)

// Ask reads a JSON document from this API with the rights of the signed-in key. If the
// API refuses, the error is an *api.Problem.
func (v *Visit) Ask(target string, into any) error {
	k := &bufferedAnswer{header: make(http.Header)}
	if err := v.call(v.r.Context(), k, http.MethodGet, target, http.Header{}, nil); err != nil {
		return err
	}
	return k.decode(into)
}

// Post is like Ask, but changes something. idempotencyKey and body, which is JSON, may be empty. The
// audit record of the visit gets the action and the details of this request.
func (v *Visit) Post(target, idempotencyKey string, body []byte, into any) error {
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

// Read copies raw output from this API to w: n bytes from the offset from, or all if n is 0. If the API
// refuses, the error is an *api.Problem, and nothing was written.
func (v *Visit) Read(ctx context.Context, target string, from, n int64, w io.Writer) (err error) {
	defer func() {
		// A handler that has begun its answer reports a failure in this way.
		if p := recover(); p == any(http.ErrAbortHandler) {
			err = io.ErrUnexpectedEOF
		} else if p != nil {
			panic(p)
		}
	}()
	header := make(http.Header)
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

// Pass sends the API's answer to the visitor, for as long as the session is valid. If the
// API refuses, the error is an *api.Problem, and nothing has been sent.
func (v *Visit) Pass(target string) error {
	p := &forwarder{ResponseWriter: v.w, visit: v}
	header := http.Header{"Range": v.r.Header["Range"], "If-Range": v.r.Header["If-Range"]}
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
func (v *Visit) call(ctx context.Context, w http.ResponseWriter, method, target string, header http.Header, body []byte) error {
	outer := exchangeOf(v.r)
	x := &exchange{start: outer.start, owner: v.who.Owner, principal: v.who, trace: outer.trace}
	r, err := http.NewRequestWithContext(context.WithValue(ctx, exchangeKey{}, x), method, target, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("ask %s: %w", target, err)
	}
	r.Header, r.RemoteAddr, r.Proto, r.ProtoMajor, r.ProtoMinor = header, v.r.RemoteAddr, v.r.Proto, v.r.ProtoMajor, v.r.ProtoMinor
	removeReadDeadline(v.w) // the handler may wait for the leader or an agent
	v.h.router.ServeHTTP(w, r)
	// The middleware sees only the visitor's own request, and writes the audit record from that.
	if x.code != "" {
		outer.code = x.code
	}
	if method == http.MethodPost && x.route != "" {
		outer.route, outer.task, outer.auditAttrs = x.route, x.task, x.auditAttrs
	}
	return nil
}

// bufferedAnswer buffers an answer of the API. JSON documents of the API are limited in
// size, so this is, too.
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
		return fmt.Errorf("read an answer of the API: %w", err)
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
	visit   *Visit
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
	if !p.visit.signedIn() {
		panic(http.ErrAbortHandler)
	}
	return p.ResponseWriter.Write(b)
}

// Unwrap gives http.ResponseController access to the connection.
func (p *forwarder) Unwrap() http.ResponseWriter { return p.ResponseWriter }
