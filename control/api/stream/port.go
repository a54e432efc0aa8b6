package stream

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/coder/websocket"
)

// Port is a connection to a TCP port in a container.
type Port interface {
	// Read returns io.EOF when the program has closed its sending side. Close ends all calls in progress.
	io.ReadWriteCloser
	CloseWrite() error
	// AwaitEnd is called after Read has returned io.EOF. It returns when the connection is gone.
	AwaitEnd()
}

const (
	portPiece = 32 << 10
	// portStall is the timeout for a write to either side. It is needed because, while a write to one side blocks, the
	// relay can't notice that the other side has disconnected.
	portStall = 2 * time.Minute
	// portLinger is how long the last bytes of a client that has left may take to reach the program.
	portLinger = 5 * time.Second
)

// ServePort upgrades a request to a WebSocket, and connects it to the port that dial returns. Messages carry raw bytes,
// and an empty message means that its sender will send no more (a half-close). The connection counts against owner's limit
// of attachments. If ServePort returns an error, it has not answered the request.
func (s *Attachments) ServePort(w http.ResponseWriter, r *http.Request, owner string, dial func() (Port, error)) error {
	if err := needWebSocket(r); err != nil {
		return err
	}
	if err := s.enter(owner); err != nil {
		return err
	}
	defer s.leave(owner)
	port, err := dial()
	if err != nil {
		return err
	}
	defer port.Close()
	conn, err := websocket.Accept(w, r, nil)
	if err != nil {
		s.log.DebugContext(r.Context(), "cannot open a WebSocket", "err", err)
		return nil // Accept has sent the error
	}
	conn.SetReadLimit(-1) // messages are passed on in pieces
	(&portRelay{conn: conn, port: port}).run(r.Context(), s.closing)
	return nil
}

// portRelay passes bytes between a client and a port.
type portRelay struct {
	conn *websocket.Conn
	port Port
	stop context.CancelFunc
	// open counts the directions that have not ended, and complete is closed when there are none.
	open     atomic.Int32
	complete chan struct{}
	// unanswered is true if the program has sent nothing since the client last sent data. The client's
	// data may then still be in transit.
	unanswered atomic.Bool
	// uploaded is true if the client has closed its sending side. The client then expects all its bytes to arrive.
	uploaded atomic.Bool
}

func (p *portRelay) run(ctx context.Context, closing <-chan struct{}) {
	ctx, p.stop = context.WithCancel(ctx)
	p.open.Store(2)
	p.complete = make(chan struct{})
	up, down := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(up)
		p.toPort(ctx)
	}()
	go func() {
		defer close(down)
		if p.toClient(ctx) == nil {
			p.port.AwaitEnd()
		}
	}()
	select {
	case <-p.complete:
	case <-up:
	case <-down:
	case <-closing:
	case <-ctx.Done():
	}
	// Closing the port here would discard the client's bytes that have not reached the program yet. If both
	// directions have ended, the helper closes the port once it has delivered them, so this waits for that.
	var linger time.Duration
	if p.open.Load() == 0 {
		linger = portStall
	} else if p.unanswered.Load() || p.uploaded.Load() {
		linger = portLinger
	}
	select {
	case <-down:
		if p.open.Load() == 0 {
			_ = p.conn.Close(websocket.StatusNormalClosure, "") // an error means that the client has disconnected
		}
	case <-time.After(linger):
	case <-closing:
	case <-ctx.Done():
	}
	p.stop()
	_ = p.port.Close()
	_ = p.conn.CloseNow()
	<-up
	<-down
}

// endDirection records that one direction is closed. Call it before forwarding the EOF, because the other side may
// disconnect as soon as it receives the EOF.
func (p *portRelay) endDirection() {
	if p.open.Add(-1) == 0 {
		close(p.complete)
	}
}

// toPort passes on what the client sends, until the client leaves or breaks the protocol.
func (p *portRelay) toPort(ctx context.Context) {
	for buf := make([]byte, portPiece); ; {
		kind, message, err := p.conn.Reader(ctx)
		if err != nil {
			return
		}
		if kind != websocket.MessageBinary || p.uploaded.Load() {
			_ = p.conn.Close(websocket.StatusPolicyViolation, "send only binary messages, and none after an empty one")
			return
		}
		n, err := io.CopyBuffer(p, message, buf)
		if err != nil {
			return
		}
		if n == 0 {
			p.uploaded.Store(true)
			p.endDirection()
			_ = p.unstalled(p.port.CloseWrite) // toClient notices a broken port
		}
	}
}

// Write writes to the port. It drops the bytes if the port takes no more, because what the program
// has sent before must still reach the client.
func (p *portRelay) Write(b []byte) (int, error) {
	p.unanswered.Store(true)
	_ = p.unstalled(func() error {
		_, err := p.port.Write(b)
		return err
	})
	return len(b), nil
}

// toClient forwards what the program sends. It returns nil when the program has closed its sending side.
func (p *portRelay) toClient(ctx context.Context) error {
	for buf := make([]byte, portPiece); ; {
		n, err := p.port.Read(buf)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		send := func() error { return p.conn.Write(ctx, websocket.MessageBinary, buf[:n]) }
		if n == 0 {
			p.endDirection()
			// If the client has left, toPort notices it. The client's last bytes must still be delivered.
			_ = p.unstalled(send)
			return nil
		}
		p.unanswered.Store(false)
		if err := p.unstalled(send); err != nil {
			return err
		}
	}
}

// unstalled ends the connection if write takes too long.
func (p *portRelay) unstalled(write func() error) error {
	defer time.AfterFunc(portStall, p.stop).Stop()
	return write()
}
