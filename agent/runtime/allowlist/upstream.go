package allowlist

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// hostReadTimeout is how long a host may take to read the last data of a program that has closed its connection.
	// There is no such limit for a program that reads slowly.
	hostReadTimeout = 2 * time.Minute
	// shortTimeout replaces hostReadTimeout if the program has reset its connection. It also applies when the program's
	// next request is for another host, while the current response has no known end. The current host may then be
	// silent for at most shortTimeout.
	shortTimeout = 5 * time.Second
	// maxDiscarded is how many bytes the proxy accepts and discards from a program whose host has gone. The program may
	// keep sending while it still reads the host's last data.
	maxDiscarded = 1 << 20
)

// upstream is the agent's connection to a host on behalf of a program's connection. The caller copies the program's
// data to the host. The upstream runs its own goroutine, which copies the host's data to the program.
type upstream struct {
	dialer      *dialer
	target      target
	inner       *side // inner is the connection to the program.
	outer       *side // outer is the connection to the host.
	largeBuffer bool  // largeBuffer is true if outer has one of the task's large receive buffers.
	unwatch     func() bool
	pipeline    *pipeline // pipeline is nil unless the agent parses the connection's HTTP requests.
	receiving   sync.WaitGroup
}

// startReceiving begins to copy the host's data to the program. When the data ends, the program sees the same kind of
// end as the host has sent: an orderly close or a reset.
func (u *upstream) startReceiving() { u.receiving.Go(func() { u.receiveRest(nil) }) }

// startResponses is like startReceiving, but the copy stops when the program switches to another host. first holds the
// bytes that the caller has already read from the host.
func (u *upstream) startResponses(first []byte) {
	from := io.MultiReader(bytes.NewReader(first), u.outer)
	copyN := func(length int64) error { return u.outer.copyN(u.inner.TCPConn, length) }
	c := newResponseCopier(u.inner, from, copyN, u.dialer.spendOnResponse)
	u.receiving.Go(func() {
		if u.pipeline.follow(c) == bound {
			u.receiveRest(c.flush(0))
		}
	})
}

// receiveRest copies the rest of the host's data without inspecting it. err is the result of the copy so far.
func (u *upstream) receiveRest(err error) {
	if err == nil || err == io.EOF {
		// WriteTo is also called after an EOF, because it finds out whether the EOF was really a reset.
		_, err = u.outer.WriteTo(u.inner.TCPConn)
	}
	switch {
	case err == nil:
		_ = u.inner.CloseWrite() // If this call fails, the copy from the program to the host fails too.
	case !u.inner.isClosed():
		// The reset is skipped if the program's connection is already closed, because the copy from the program to the
		// host must still deliver the program's last data.
		u.inner.flush(0)
		u.reset()
	}
}

// endSending passes the end of the program's data on to the host, as an orderly close or as a reset. err is the result
// of the copy from the program to the host.
func (u *upstream) endSending(err error) {
	if err == nil {
		// The data is complete, and should arrive even if the task ends now. Errors are ignored here, because the copy
		// from the host to the program reports them.
		_ = u.outer.SetLinger(-1)
		_ = u.outer.CloseWrite()
		if infoOf(u.outer).Notsent_bytes > 0 {
			// Once the socket is closed, any byte from the host would make the kernel discard the unsent data.
			u.outer.flush(drainTimeout)
		}
	} else if !u.outer.isClosed() {
		u.outer.flush(shortTimeout)
		u.reset()
	}
}

// finish waits for the rest of the host's data after endSending, and closes both connections.
func (u *upstream) finish(sendErr error) {
	var discarding sync.WaitGroup
	if sendErr == nil {
		// If the program has closed its socket completely, TCP keep-alives detect that even if the host stays silent.
		u.inner.awaitClosed()
		u.outer.flush(hostReadTimeout)
	} else {
		// The program's data is discarded, because a program that is still reading may send acknowledgements, as in
		// HTTP/2. The amount is limited, because a program that only writes must get an error.
		discarding.Go(func() {
			if _, err := io.CopyN(io.Discard, u.inner, maxDiscarded); err == nil {
				u.reset()
			}
		})
		u.receiving.Wait()
		u.inner.flush(0)
	}
	u.reset()
	discarding.Wait()
	u.receiving.Wait()
	u.close()
}

// retire closes the connection to the host between two HTTP requests, once the program has got its responses. If retire
// returns an error, the program has been told that its own connection has ended. The program may then retry its
// remaining requests on a new connection.
func (u *upstream) retire() error {
	defer u.close()
	if u.pipeline.leave() == left {
		_ = u.outer.SetLinger(-1)
		_ = u.outer.Close()
		u.receiving.Wait()
		return nil
	}
	// Many servers abandon a response when their client stops sending. The proxy therefore closes its sending direction
	// only after the host has fallen silent.
	var received uint64
	isSilent := func() bool {
		before := received
		received = infoOf(u.outer).Bytes_received
		return received == before
	}
	stopSending := func() {
		// Errors are ignored here, because the copy from the host to the program reports them.
		_ = u.outer.CloseWrite()
		_ = u.outer.SetReadDeadline(time.Now().Add(shortTimeout))
	}
	stopWatching := watch(shortTimeout/2, isSilent, stopSending)
	defer stopWatching()
	u.receiving.Wait()
	u.inner.flush(shortTimeout)
	return errLastResponse
}

// reset ends both connections at once, and discards what has not been sent yet.
func (u *upstream) reset() {
	_ = u.outer.SetLinger(0) // This call fails only if the socket is already closed.
	u.outer.Close()
	u.inner.Close()
}

func (u *upstream) close() {
	if u.outer != nil {
		u.unwatch()
		u.outer.Close()
	}
	if u.largeBuffer {
		u.dialer.largeBuffers.release()
	}
	u.dialer.policy.forget(u)
}
