package allowlist

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// hostReadTimeout applies after a task's program has closed its connection to a remote host. It is how long the
	// host may take to read the data that the program has already sent. The other direction has no limit: after the
	// host has closed, the program may read as slowly as it likes.
	hostReadTimeout = 2 * time.Minute
	// shortTimeout applies after a task's program has reset its connection to a remote host. It is how long the host
	// may take to read the data that the program has already sent. It is also how long upstream.retire waits for more
	// data from a host when it can't tell where the host's response ends.
	shortTimeout = 5 * time.Second
	// maxDiscarded applies when the proxy can no longer forward a program's data to the remote host. The proxy reads
	// and discards up to this many bytes, and only then resets the program's connection. It delays the reset because
	// the program may still be reading the host's last data.
	maxDiscarded = 1 << 20
)

// upstream is a connection that the proxy has opened to a remote host on behalf of a task's program. It copies the
// host's data to the program, in its own goroutine. It does not copy the program's data to the host: the code that
// opened the upstream must do that.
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

// startResponses starts a goroutine that copies the host's HTTP responses to the program. If the program later sends a
// request for another host on the same connection, the copying stops after the outstanding responses. first holds the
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

// receiveRest copies the rest of the host's data to the program without parsing it. err is the error with which the
// earlier copying ended, or nil.
func (u *upstream) receiveRest(err error) {
	if err == nil || err == io.EOF {
		// A connection reset can look like an EOF. WriteTo can tell the two apart, so it is called even after an EOF.
		_, err = u.outer.WriteTo(u.inner.TCPConn)
	}
	switch {
	case err == nil:
		// The host has finished sending. If CloseWrite fails, the connection to the program is broken. The goroutine
		// that reads from the program notices that too, so the error is ignored here.
		_ = u.inner.CloseWrite()
	case !u.inner.isClosed():
		// Copying from the host has failed, so both connections are reset. If the program's connection is already
		// closed, this case is skipped: a reset could discard the program's last data before the host gets it.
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
		// Wait until the connection to the program has ended. The program may close its socket while the host stays
		// silent. TCP keep-alives detect that case, so the wait does not hang.
		u.inner.awaitClosed()
		u.outer.flush(hostReadTimeout)
	} else {
		// The program's data can no longer be forwarded. It is still read and discarded, because a program may have to
		// send something (such as HTTP/2 acknowledgements) in order to finish a download. After maxDiscarded bytes the
		// connection is reset, so that a program that only writes gets an error.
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

// retire closes the connection to the current host, so that the program's next HTTP request can go to another host. It
// first waits until the program has received all outstanding responses. retire returns an error if the program's
// connection cannot be used for further requests. The program may then retry them on a new connection.
func (u *upstream) retire() error {
	defer u.close()
	if u.pipeline.leave() == left {
		_ = u.outer.SetLinger(-1)
		_ = u.outer.Close()
		u.receiving.Wait()
		return nil
	}
	// The proxy can no longer match this host's responses to the program's requests, so it can't tell when to switch to
	// the next host. Instead it lets this host finish, and then ends the program's connection. It calls CloseWrite only
	// after the host has fallen silent, because many servers abort a response when their client closes its side.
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
