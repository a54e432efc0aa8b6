package e2b

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"

	"connectrpc.com/connect"

	"ecs/control/api/route"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/proto/api"
)

// The services of envd.
const (
	processService = "/process.Process/"
	filesService   = "/filesystem.Filesystem/"
)

// maxPath is how many bytes of a path the kernel accepts.
const maxPath = 4095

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

// empty is a message without members.
type empty struct{}

// call is one request into a sandbox.
type call struct {
	sandbox.Client
	*route.Env
	task    *task.Task
	request *route.Request
	user    string // the user in the sandbox; empty: the image's default user
}

// enter finds the sandbox that a request names.
func (h *Resource) enter(r *route.Request) (call, error) {
	t, err := h.find(r, r.Header.Get(headerSandbox))
	user, _, _ := r.BasicAuth() // clients name the user in this way, without a password
	return call{Client: h.Dialer.Client(t), Env: h.Env, task: t, request: r, user: user}, err
}

// health says whether a sandbox runs. It makes a call, because the cluster may not know yet that a machine is lost.
// Like any call, that resumes a sandbox with autoResume. OpenAI's SDK for Python would otherwise start its session anew.
func (h *Resource) health(w http.ResponseWriter, r *route.Request) error {
	client, err := h.enter(r)
	if err != nil {
		return err
	}
	if !client.task.Moving() {
		_, err = client.List(r.Context())
	}
	if errors.Is(err, &api.Problem{Code: api.CodeRestarted}) {
		_, err = client.List(r.Context()) // this finds out whether it was paused or moved
	}
	if client.task.State == task.Running && errors.Is(err, &api.Problem{Code: api.CodeNotReady}) {
		err = nil // its files are being saved, or it has begun to move
	}
	return route.NoContent(w, err)
}

// reserve reserves memory for the answer until the request has ended.
func (c call) reserve(bytes int64) error {
	owner := c.request.Caller.Owner
	if !c.Memory.Reserve(owner, bytes) {
		return c.Memory.Refusal(owner, route.AnswerMemory, "try again")
	}
	context.AfterFunc(c.request.Context(), func() { c.Memory.Release(owner, bytes) })
	return nil
}

// auditFile notes a file for the audit record. If a request has several files, each gets a record.
func (c call) auditFile(at sandbox.Place) {
	if c.request.Details != nil {
		c.Audit.Begun(c.request)
	}
	c.request.Details = []slog.Attr{slog.String("file", at.Path[:min(len(at.Path), maxPath)]), slog.String("user", at.User[:min(len(at.User), maxPath)])}
}

// inSandbox enters the sandbox of a call, and converts the error of do.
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
	return h.rpcError(c.request, err)
}

// unary returns the handler of a procedure with one answer.
func unary[Q, A any](h *Resource, serve func(call, context.Context, *Q) (*A, error)) route.Handler {
	return procedure(connect.NewUnaryHandlerSimple("", func(ctx context.Context, q *Q) (answer *A, err error) {
		err = h.inSandbox(ctx, func(c call) (err error) {
			answer, err = serve(c, ctx, q)
			return err
		})
		return answer, err
	}, rpcOptions()))
}

// streaming returns the handler of a procedure that answers with the events of a process.
func streaming[Q any](h *Resource, serve func(call, context.Context, *Q, *events) error) route.Handler {
	return procedure(connect.NewServerStreamHandlerSimple("", func(ctx context.Context, q *Q, to *connect.ServerStream[eventMessage]) error {
		return h.inSandbox(ctx, func(c call) error { return serve(c, ctx, q, &events{to: to}) })
	}, rpcOptions()))
}

// procedure returns the handler of a route that Connect serves.
func procedure(served *connect.Handler) route.Handler {
	return func(w http.ResponseWriter, r *route.Request) error {
		served.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r)))
		return nil
	}
}
