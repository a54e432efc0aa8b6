package calls

import (
	"net"
	"slices"
	"sync"

	"github.com/hashicorp/yamux"
)

// loans borrows processes and memory from the agent, as package initwire describes.
type loans struct {
	mu       sync.Mutex
	session  *yamux.Session
	stream   net.Conn // nil until the session's first loan
	borrowed bool     // in this or an earlier session
	open     []uint8  // the size of each loan that is not repaid
}

// use replaces the connection. An agent that has restarted is told what is still lent.
func (l *loans) use(session *yamux.Session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.session, l.stream = session, nil; l.borrowed {
		l.tellLocked()
	}
}

// Borrow implements process.Lender.
func (l *loans) Borrow(pids uint8) (repay func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open = append(l.open, pids)
	l.tellLocked()
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		i := slices.Index(l.open, pids)
		if l.open = slices.Delete(l.open, i, i+1); l.largestLocked() < pids {
			l.tellLocked()
		}
	}
}

func (l *loans) largestLocked() (pids uint8) {
	for _, n := range l.open {
		pids = max(pids, n)
	}
	return pids
}

// tellLocked returns when the agent has changed the limits, or when the connection has broken. An agent of
// an earlier release breaks it instead of answering.
func (l *loans) tellLocked() {
	if l.stream == nil {
		stream, err := l.session.Open()
		if err != nil {
			return
		}
		l.stream = stream
	}
	pids := []byte{l.largestLocked()}
	_, err := l.stream.Write(pids)
	if err == nil {
		_, err = l.stream.Read(pids)
	}
	l.borrowed = l.borrowed || err == nil
}
