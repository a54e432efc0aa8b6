package attach

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/coder/websocket"

	"ecs/proto/api"
)

const (
	// dialWithin is longer than the service waits for a task that has not started yet.
	dialWithin = 30 * time.Second
	// portPiece is how many bytes one message to a port has at most.
	portPiece = 32 << 10
)

// Port is a connection to a TCP port in a running task. One goroutine may read while another one
// writes. Unlike a Session, it does not survive the loss of its control node.
type Port struct {
	conn  *websocket.Conn
	rest  []byte // the part of a message that Read has not returned yet
	ended bool
}

// Dial connects to a port at the loopback address of a task that was submitted with Exec or Idle.
// ctx limits only the time to connect. If nothing listens there, the error is an *api.Problem with
// the code api.CodePortClosed.
func Dial(ctx context.Context, c *api.Client, task string, port uint16) (*Port, error) {
	p := new(Port)
	err := c.Reach(ctx, func(ctx context.Context, e api.Endpoint) error {
		ctx, cancel := context.WithTimeout(ctx, dialWithin)
		defer cancel()
		conn, resp, err := websocket.Dial(ctx, fmt.Sprintf("%s/v2/tasks/%s/ports/%d", e.URL, url.PathEscape(task), port),
			&websocket.DialOptions{HTTPClient: e.HTTP, HTTPHeader: e.Header})
		if err != nil && resp != nil && resp.StatusCode >= http.StatusBadRequest {
			return api.ReadProblem(resp)
		}
		p.conn = conn
		return err
	})
	if err != nil {
		return nil, err
	}
	p.conn.SetReadLimit(maxMessage)
	return p, nil
}

// Read receives bytes. It returns io.EOF only if the program in the task has ended its direction.
func (p *Port) Read(b []byte) (int, error) {
	if len(p.rest) == 0 && !p.ended {
		_, message, err := p.conn.Read(context.Background())
		if err != nil {
			return 0, fmt.Errorf("the connection to the port has broken: %v", err) // must not wrap io.EOF
		}
		p.rest, p.ended = message, len(message) == 0
	}
	if p.ended {
		return 0, io.EOF
	}
	n := copy(b, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}

// Write sends bytes.
func (p *Port) Write(b []byte) (n int, err error) {
	for piece := range slices.Chunk(b, portPiece) {
		if err := p.conn.Write(context.Background(), websocket.MessageBinary, piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

// CloseWrite tells the program that it has all bytes. Reading continues.
func (p *Port) CloseWrite() error {
	return p.conn.Write(context.Background(), websocket.MessageBinary, nil)
}

// Close ends the connection, and reads and writes that are in progress. Without an earlier CloseWrite,
// the program sees a reset.
func (p *Port) Close() error { return p.conn.CloseNow() }
