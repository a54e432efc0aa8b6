package attach

import (
	"sync"

	"ecs/proto/api"
)

// typed holds the input that was not confirmed yet, so that it can be sent again over the
// next connection.
type typed struct {
	poke chan struct{} // one slot: there is more to send
	room chan struct{} // one slot: Write may continue
	over chan struct{} // closed when the session has ended

	mu      sync.Mutex
	base    int64 // offset of rest
	rest    []byte
	end     bool
	closed  bool // the program accepts no input
	refused bool // its input was closed before the first byte
	spent   bool // an earlier attempt has taken input
	done    bool // over is closed
	size    *api.TerminalSize
	moved   bool // size was not sent over this connection yet
	signals []string
	sent    int  // bytes of rest that were sent over this connection
	endSent bool // the end was sent over this connection
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (t *typed) change(f func(*typed)) {
	t.mu.Lock()
	f(t)
	t.mu.Unlock()
	wake(t.poke)
}

// begin marks all unconfirmed input to be sent again and returns the offset where it
// starts.
func (t *typed) begin() int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.sent, t.endSent, t.moved = 0, false, t.size != nil
	t.closed = false // the new connection may lead to another attempt
	return t.base
}

func (t *typed) finish() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.done {
		t.done = true
		close(t.over)
	}
}

func (t *typed) write(p []byte) (n int, err error) {
	for n < len(p) {
		t.mu.Lock()
		if t.closed || t.end || t.done {
			t.mu.Unlock()
			return n, ErrClosed
		}
		fits := min(len(p)-n, api.AttachWindow-len(t.rest))
		t.rest = append(t.rest, p[n:n+fits]...)
		t.mu.Unlock()
		n += fits
		if fits > 0 {
			wake(t.poke)
			continue
		}
		select {
		case <-t.room:
		case <-t.over:
		}
	}
	return n, nil
}

// heard processes the service's report about the input. It reports whether more was
// accepted, and whether the input has just been closed.
func (t *typed) heard(s api.AttachStdin) (more, closed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := min(max(0, s.Taken-t.base), int64(len(t.rest)))
	t.rest, t.base, t.sent = t.rest[n:], t.base+n, max(0, t.sent-int(n))
	t.refused = t.refused || s.Refused
	closed = s.Closed && !t.closed
	t.closed = s.Closed
	if s.Closed {
		t.rest, t.sent, t.base = nil, 0, max(t.base, s.Taken)
	}
	wake(t.room)
	wake(t.poke) // the input of a new attempt is open again, and may need its end
	return n > 0, closed
}

// next returns the next message to send, or nil.
func (t *typed) next() ([]byte, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.moved:
		t.moved = false
		return (&api.AttachMessage{Resize: t.size}).Encode()
	case len(t.signals) > 0:
		name := t.signals[0]
		t.signals = t.signals[1:]
		return (&api.AttachMessage{Signal: name}).Encode()
	case t.closed:
		return nil, nil
	case t.sent < len(t.rest):
		piece := t.rest[t.sent:min(len(t.rest), t.sent+api.AttachPiece)]
		t.sent += len(piece)
		return append([]byte{api.ChannelStdin}, piece...), nil
	case t.end && !t.endSent:
		t.endSent = true
		return (&api.AttachMessage{CloseStdin: true}).Encode()
	}
	return nil, nil
}
