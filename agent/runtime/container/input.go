package container

import (
	"errors"
	"sync"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
)

// input holds the standard input that the program has not read yet, so that it can be sent
// again on the next connection. It holds no more than init accepts (initwire.Window).
type input struct {
	mu struct {
		sync.Mutex
		open    bool  // the start request asks for an open standard input
		base    int64 // the offset up to which the program has read
		kept    []byte
		eof     bool
		closed  bool          // the program does not read any more
		conn    *initConn     // nil while there is no connection
		changed chan struct{} // closed when there is space again, or the input is closed
	}
}

func newInput(open bool, first int64) *input {
	i := &input{}
	i.mu.open, i.mu.base, i.mu.changed = open, first, make(chan struct{})
	return i
}

// put sends p and returns how much of it was sent. If that is not all, it also returns a channel
// that is closed when there is space. A p that fits into the window is sent whole or not at
// all, because a caller that gives up or gets an error must know what the program received.
func (i *input) put(p []byte, eof bool) (n int, wait <-chan struct{}, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.mu.open || i.mu.eof || i.mu.closed {
		return 0, nil, runtime.ErrNoInput
	}
	n = min(len(p), initwire.Window-len(i.mu.kept))
	if n < len(p) && len(p) <= initwire.Window {
		return 0, i.mu.changed, nil
	}
	if n > 0 {
		at := i.mu.base + int64(len(i.mu.kept))
		piece := append([]byte(nil), p[:n]...)
		if err := i.sendIfConnected(func(l *initConn) error { return l.input(at, piece) }); err != nil {
			return 0, nil, err
		}
		i.mu.kept = append(i.mu.kept, piece...)
	}
	if n < len(p) {
		return n, i.mu.changed, nil
	}
	if eof {
		if err := i.sendIfConnected(func(l *initConn) error { return l.send(initwire.StdinClose{}) }); err != nil {
			return n, nil, err
		}
		i.mu.eof = true
	}
	return n, nil, nil
}

// sendIfConnected sends a message if there is a connection. What a broken connection
// loses is sent again on the next one.
func (i *input) sendIfConnected(send func(*initConn) error) error {
	if i.mu.conn == nil {
		return nil
	}
	err := send(i.mu.conn)
	if errors.Is(err, errDisconnected) {
		return nil
	}
	return err
}

// attach sets the connection on which input is sent, or nil if there is none.
func (i *input) attach(l *initConn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.conn = l
}

// taken records how far the program has read.
func (i *input) taken(t initwire.StdinTaken) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if n := t.Offset - i.mu.base; n > 0 {
		i.mu.base = t.Offset
		i.mu.kept = i.mu.kept[min(n, int64(len(i.mu.kept))):]
	}
	i.mu.closed = i.mu.closed || t.Closed
	i.notifyLocked()
}

// close records that the program reads no more input.
func (i *input) close() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.closed = true
	i.notifyLocked()
}

func (i *input) notifyLocked() {
	close(i.mu.changed)
	i.mu.changed = make(chan struct{})
}

// resume sends on a new connection what was lost with the last one. has is the offset up
// to which init has the input.
func (i *input) resume(l *initConn, has int64) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.mu.conn = l
	end := i.mu.base + int64(len(i.mu.kept))
	if has >= end { // an earlier process of this agent sent it
		i.mu.base, i.mu.kept = has, nil
	} else if lost := i.mu.kept[max(0, has-i.mu.base):]; len(lost) > 0 {
		if err := l.input(max(has, i.mu.base), append([]byte(nil), lost...)); err != nil {
			return err
		}
	}
	if i.mu.eof {
		return l.send(initwire.StdinClose{})
	}
	return nil
}
