package envd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"connectrpc.com/connect/v2"
	"connectrpc.com/connect/v2/connecthttp"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
)

// unary returns the handler of a procedure with one answer.
func unary[Q, A any](h *Resource, serve func(call, context.Context, *Q) (*A, error)) route.Handler {
	return procedure(h, connect.StreamTypeUnary, func(c call, ctx context.Context, q *Q, to connect.ServerStream) error {
		answer, err := serve(c, ctx, q)
		if err != nil {
			return err
		}
		return sendTo(to, answer)
	})
}

// streaming returns the handler of a procedure that answers with the events of a process.
func streaming[Q any](h *Resource, serve func(call, context.Context, *Q, *events) error) route.Handler {
	return procedure(h, connect.StreamTypeServer, func(c call, ctx context.Context, q *Q, to connect.ServerStream) error {
		return serve(c, ctx, q, &events{to: to})
	})
}

// procedure returns the handler of a route that Connect serves. Every procedure takes one message.
func procedure[Q any](h *Resource, kind connect.StreamType,
	serve func(call, context.Context, *Q, connect.ServerStream) error) route.Handler {
	served := httpHandler(kind, func(ctx context.Context, _ connect.Spec, stream connect.ServerStream) error {
		q := new(Q)
		if err := stream.Receive(q); err != nil {
			return err
		}
		return h.inSandbox(ctx, func(c call) error { return serve(c, ctx, q, stream) })
	})
	return func(w http.ResponseWriter, r *route.Request) error {
		served.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r)))
		return nil
	}
}

// requestKey is the context key under which a Connect handler finds the *route.Request.
type requestKey struct{}

// inSandbox finds the sandbox that an RPC is for, runs the callback, and converts any error to a Connect error.
func (h *Resource) inSandbox(ctx context.Context, do func(call) error) error {
	c, err := h.enter(ctx.Value(requestKey{}).(*route.Request))
	if err == nil {
		err = do(c)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return errTimeout()
	}
	return h.RPCError(c.request, err)
}

// sendTo sends a message. It returns a *connect.Error if the client no longer receives.
func sendTo(stream connect.ServerStream, message any) error {
	if err := stream.Send(message); err != nil {
		return connect.NewError(connect.CodeCanceled, err.Error()).WithCause(err)
	}
	return nil
}

// httpHandler serves one procedure at any path, without compression. The API's router has already matched the path.
func httpHandler(kind connect.StreamType, serve connect.ServerFunc) http.Handler {
	server := connect.NewServer()
	// The name has no service, so that Mount adds no second handler for the service's unknown procedures.
	server.Register(connect.Method{Spec: connect.Spec{StreamType: kind, Procedure: "/call"}, Handler: serve})
	var mux singleHandler
	connecthttp.Mount(&mux, server,
		connecthttp.WithCodecs(jsonCodec("json"), jsonCodec("json; charset=utf-8")),
		connecthttp.WithReadMaxBytes(int(e2b.LargeBody.Bytes)),
		connecthttp.WithCompressors())
	return mux.handler
}

// singleHandler receives the handler that connecthttp.Mount makes.
type singleHandler struct{ handler http.Handler }

// Handle implements connecthttp.ServeMux.
func (m *singleHandler) Handle(_ string, handler http.Handler) { m.handler = handler }

// jsonCodec lets Connect carry plain Go types. E2B's clients always use JSON, so no code has to be
// generated. Its value is its name in Content-Type.
type jsonCodec string

// Name implements connect.Codec.
func (c jsonCodec) Name() string { return string(c) }

// MarshalWrite implements connect.Codec.
func (jsonCodec) MarshalWrite(_ context.Context, to io.Writer, message any) error {
	text, err := json.Marshal(message)
	if err != nil {
		return err
	}
	_, err = to.Write(text)
	return err
}

// UnmarshalRead refuses unknown members, so that no option of a newer client is ignored.
func (jsonCodec) UnmarshalRead(_ context.Context, from io.Reader, message any) error {
	var value json.RawMessage
	err := json.NewDecoder(from).Decode(&value)
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF // Connect would take io.EOF for the end of the stream
	}
	if err != nil {
		return err
	}
	if err := e2b.CheckText(value); err != nil {
		return fmt.Errorf("the message %w", err)
	}
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	return d.Decode(message)
}
