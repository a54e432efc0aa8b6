package api

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"ecs/control/api/stream"
	"ecs/internal/sandbox"
)

// portHandler connects callers to TCP ports in running tasks.
type portHandler struct {
	attachments *stream.Attachments
	audit       *auditor
}

// connect serves GET /v2/tasks/{id}/ports/{port}, a WebSocket.
func (h *portHandler) connect(w http.ResponseWriter, r *http.Request, box sandbox.Client) error {
	number, err := strconv.ParseUint(r.PathValue("port"), 10, 16)
	if err != nil || number == 0 {
		return badParameter("port", "must be a number between 1 and 65535")
	}
	x := exchangeOf(r)
	return h.attachments.ServePort(w, r, x.owner, func() (stream.Port, error) {
		p, open := new(port), box.Open
		box.Open = func(ctx context.Context) (io.ReadWriteCloser, error) {
			call, err := open(ctx)
			p.call, _ = call.(*helperCall)
			return call, err
		}
		if p.Stream, err = box.Dial(r.Context(), uint16(number)); err != nil {
			return nil, err
		}
		h.audit.started(r, x)
		return p, nil
	})
}

// port is a connection to a port in a container.
type port struct {
	*sandbox.Stream
	call *helperCall
}

// AwaitEnd implements stream.Port.
func (p *port) AwaitEnd() { _, _ = p.call.tunnel.Read(make([]byte, 1)) }
