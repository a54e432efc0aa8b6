package allowlist

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// hostReadTimeout is how long a host may take to read the remaining data after the program has closed its
	// connection. In the other direction there is no limit: the program may read the host's remaining data as slowly as
	// it likes.
	hostReadTimeout = 2 * time.Minute
	// shortTimeout limits two waits. The first is the wait for a host to read the remaining data after the program has
	// reset its connection. The second is the wait for more data from a silent host, when the proxy can't tell where
	// the response ends and the program's next request is for another host.
	shortTimeout = 5 * time.Second
	// maxDiscarded is how many bytes the proxy reads and discards from a program after the connection to the host has
	// ended. The program may keep sending while it is still reading the host's last data.
	maxDiscarded = 1 << 20
)

// upstream is the agent's connection to a host on behalf of a program's connection. The caller copies the program's
// data to the host. The upstream runs its own goroutine, which copies the host's data to the program.
type upstream struct {
	dialer *dialer
	target target
	inner  *side // inner is the connection to the program.
	outer  *side // outer is the connection to the host.
	// largeBuffer is true if outer has a large receive buffer. Each task may have only a limited number of those.
	largeBuffer bool
	unwatch     func() bool
	// pipeline pairs HTTP requests with their responses. It is nil unless the proxy parses this connection as HTTP.
	pipeline  *pipeline
	receiving sync.WaitGroup
}

// startReceiving starts a goroutine that copies the host's data to the program. If the host closes its connection
// normally, the program sees a normal close. If the host resets its connection, the program sees a reset.
func (u *upstream) startReceiving() { u.receiving.Go(func() { u.receiveRest(nil) }) }

// startResponses starts a goroutine that copies the host's HTTP responses to the program. The copying stops when the
// program switches to another host. first holds the bytes that the caller has already read from the host.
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

// receiveRest copies the rest of the host's data to the program without parsing it. err is the error with which the
// earlier copying ended, or nil.
func (u *upstream) receiveRest(err error) {
	if err == nil || err == io.EOF {
		// WriteTo is also called after an EOF, because it finds out whether the EOF was really a reset.
		_, err = u.outer.WriteTo(u.inner.TCPConn)
	}
	switch {
	case err == nil:
		// The error is ignored, because the goroutine that reads from the program will fail too.
		_ = u.inner.CloseWrite()
	case !u.inner.isClosed():
		// Reading from the host has failed, so both connections are reset. This is not done if the program's connection
		// is already closed, because the program's last data may still have to be delivered to the host.
		u.inner.flush(0)
		u.reset()
	}
}

// endSending tells the host that the program has stopped sending. err is the result of copying the program's data to
// the host. If err is nil, the host sees a normal close. Otherwise the host sees a reset.
func (u *upstream) endSending(err error) {
	if err == nil {
		// The program has sent all its data, which should reach the host even if the task ends now. The socket is
		// therefore set to close normally, without a reset. Errors are ignored, because the goroutine that reads from
		// the host reports them.
		_ = u.outer.SetLinger(-1)
		_ = u.outer.CloseWrite()
		if infoOf(u.outer).Notsent_bytes > 0 {
			// Wait until the queued data has been sent. If the socket were closed first, any byte arriving from the
			// host would make the kernel discard that data.
			u.outer.flush(drainTimeout)
		}
	} else if !u.outer.isClosed() {
		u.outer.flush(shortTimeout)
		u.reset()
	}
}

// finish waits until the rest of the host's data has been copied, and then closes both connections. It is called after
// endSending, with the same error.
func (u *upstream) finish(sendErr error) {
	var discarding sync.WaitGroup
	if sendErr == nil {
		// This wait ends even if the host stays silent, because TCP keep-alives detect that the program has closed its
		// socket.
		u.inner.awaitClosed()
		u.outer.flush(hostReadTimeout)
	} else {
		// The program's data can no longer be forwarded, so it is read and discarded. A program that is still
		// downloading may need to send, for example HTTP/2 acknowledgements. After maxDiscarded bytes the connection is
		// reset, so that a program that only writes gets an error.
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

// retire closes the connection to the current host between two HTTP requests, once the program has got all its
// responses. An error means that the program's own connection had to be ended too. The program may then retry its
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
		// Errors are ignored, because the goroutine that reads from the host reports them.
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
