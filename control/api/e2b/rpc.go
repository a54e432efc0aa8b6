package e2b

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"ecs/internal/sandbox"
)

// The services of envd.
const (
	processService = "/process.Process/"
	filesService   = "/filesystem.Filesystem/"
)

// jsonCodec lets Connect carry plain Go types. E2B's clients always use JSON, so no code has to be
// generated. Its value is its name in Content-Type.
type jsonCodec string

// Name implements connect.Codec.
func (c jsonCodec) Name() string { return string(c) }

// Marshal implements connect.Codec.
func (jsonCodec) Marshal(message any) ([]byte, error) { return json.Marshal(message) }

// Unmarshal refuses unknown members, so that no option of a newer client is ignored.
func (jsonCodec) Unmarshal(text []byte, message any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(message)
}

func rpcOptions() connect.HandlerOption {
	return connect.WithHandlerOptions(connect.WithCodec(jsonCodec("json")), connect.WithCodec(jsonCodec("json; charset=utf-8")),
		connect.WithReadMaxBytes(maxBody), connect.WithCompression("gzip", nil, nil))
}

// requestKey is the key of the HTTP request in the context of a call of Connect.
type requestKey struct{}

// call is one call of Connect into a sandbox.
type call struct {
	sandbox.Client
	cluster Cluster
	request *http.Request
	user    string // in the sandbox; empty: the image's
}

// empty is a message without members.
type empty struct{}

// inSandbox enters the sandbox of a call, and converts the error of do.
func (h *Handler) inSandbox(ctx context.Context, do func(call) error) (err error) {
	c := call{cluster: h.cluster, request: ctx.Value(requestKey{}).(*http.Request)}
	c.user, _, _ = c.request.BasicAuth() // clients name the user in this way, without a password
	if c.Client, err = h.enter(c.request); err == nil {
		err = do(c)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errTimeout()
	}
	return h.rpcError(c.request, err)
}

// unary adds a procedure with one answer.
func unary[Q, A any](h *Handler, procedure string, serve func(call, context.Context, *Q) (*A, error)) {
	h.inside.Handle(procedure, connect.NewUnaryHandlerSimple(procedure, func(ctx context.Context, q *Q) (answer *A, err error) {
		err = h.inSandbox(ctx, func(c call) (err error) {
			answer, err = serve(c, ctx, q)
			return err
		})
		return answer, err
	}, rpcOptions()))
}

// streaming adds a procedure that answers with the events of a process.
func streaming[Q any](h *Handler, procedure string, serve func(call, context.Context, *Q, *events) error) {
	h.inside.Handle(procedure, connect.NewServerStreamHandlerSimple(procedure, func(ctx context.Context, q *Q, to *connect.ServerStream[eventMessage]) error {
		return h.inSandbox(ctx, func(c call) error { return serve(c, ctx, q, &events{to: to}) })
	}, rpcOptions()))
}
