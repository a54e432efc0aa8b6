package allowlist

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// flushTimeoutAfterClose is how long a host may take to read a program's remaining data after the program has
	// closed its connection. The other direction has no limit: after the host has closed, the program may read as
	// slowly as it likes.
	flushTimeoutAfterClose = 2 * time.Minute
	// shortTimeout limits how long the proxy waits on a connection that cannot end normally. There are two cases:
	//   - A program has reset its connection. The host has this long to read the program's remaining data.
	//   - A program's next HTTP request is for another host, but the proxy can't tell where the current host's
	//     responses end. Once that host falls silent, the proxy waits this long for more data (see
	//     closeForSwitch).
	shortTimeout = 5 * time.Second
	// maxDiscarded is how many bytes the proxy reads and discards from a program whose data it can no longer forward.
	// The proxy then resets the program's connection. It does not reset at once, because the program may still be
	// reading the host's last data.
	maxDiscarded = 1 << 20
)

// upstream is a connection that the proxy has opened to a remote host on behalf of a task's program. A goroutine of the
// upstream copies the host's data to the program. The code that opened the upstream must copy the other direction.
type upstream struct {
	dialer      *dialer
	target      target
	programConn *side
	hostConn    *side
	// largeBuffer is true if hostConn has a large receive buffer, for fast downloads. At most 16 of a task's
	// connections (maxLargeBuffers) can have one at a time.
	largeBuffer bool
	unwatch     func() bool
	// pipeline pairs HTTP requests with their responses. It is nil unless the proxy parses this connection as HTTP.
	pipeline  *pipeline
	receiving sync.WaitGroup
}

// startReceiving starts a goroutine that copies the host's data to the program. If the host closes its connection
// normally, the program sees a normal close. If the host resets its connection, the program sees a reset.
func (u *upstream) startReceiving() { u.receiving.Go(func() { u.receiveRest(nil) }) }

// startResponses starts a goroutine that copies the host's HTTP responses to the program. The copying begins with
// alreadyRead, the bytes that the caller has already read from the host.
//
// The program may later use the same connection to send a request to another host. The goroutine then copies the
// responses that the current host still owes and stops, so that the proxy can switch hosts.
func (u *upstream) startResponses(alreadyRead []byte) {
	from := io.MultiReader(bytes.NewReader(alreadyRead), u.hostConn)
	copyN := func(length int64) error { return u.hostConn.copyN(u.programConn.TCPConn, length) }
	c := newResponseCopier(u.programConn, from, copyN, u.dialer.chargeResponseSteps)
	u.receiving.Go(func() {
		if u.pipeline.copyResponses(c) == pinned {
			u.receiveRest(c.flush(0))
		}
	})
}

// receiveRest copies the rest of the host's data to the program without parsing it. err is the error with which the
// earlier copying ended, or nil.
func (u *upstream) receiveRest(err error) {
	if err == nil || err == io.EOF {
		// Call WriteTo even after an EOF, because a connection reset can look like an EOF. WriteTo checks the socket's
		// TCP state, and returns ECONNRESET if the connection was in fact reset.
		_, err = u.hostConn.WriteTo(u.programConn.TCPConn)
	}
	switch {
	case err == nil:
		// The host has finished sending. If CloseWrite fails, the connection to the program is broken. The goroutine
		// that reads from the program notices that too, so the error is ignored here.
		_ = u.programConn.CloseWrite()
	case !u.programConn.isClosed():
		// Copying from the host has failed. Wait until the program has acknowledged the data so far, and then reset
		// both connections.
		//
		// This is skipped if the program's connection is already closed. The program's last data may still be on its
		// way to the host, and a reset could discard that data.
		u.programConn.awaitAcked(0)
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
		_ = u.hostConn.SetLinger(-1)
		_ = u.hostConn.CloseWrite()
		if infoOf(u.hostConn).Notsent_bytes > 0 {
			// Wait until the queued data has been sent. If the socket were closed first, any byte arriving from the
			// host would make the kernel discard that data.
			u.hostConn.awaitAcked(drainTimeout)
		}
	} else if !u.hostConn.isClosed() {
		u.hostConn.awaitAcked(shortTimeout)
		u.reset()
	}
}

// finish waits until the rest of the host's data has been copied to the program, and then closes both connections. Call
// endSending first. sendErr is the result of copying the program's data to the host, the same value that endSending
// got.
func (u *upstream) finish(sendErr error) {
	var discarding sync.WaitGroup
	if sendErr == nil {
		// The program has stopped sending, but may still be reading. Wait until its connection has ended completely.
		// The wait does not hang if the program closes its socket and the host sends nothing more, because TCP
		// keep-alive probes then detect the closed socket.
		u.programConn.awaitClosed()
		u.hostConn.awaitAcked(flushTimeoutAfterClose)
	} else {
		// The program's data can no longer be forwarded. It is still read and discarded, because a program may have to
		// send something (such as HTTP/2 acknowledgements) in order to finish a download. After maxDiscarded bytes the
		// connection is reset, so that a program that only writes gets an error.
		discarding.Go(func() {
			if _, err := io.CopyN(io.Discard, u.programConn, maxDiscarded); err == nil {
				u.reset()
			}
		})
		u.receiving.Wait()
		u.programConn.awaitAcked(0)
	}
	u.reset()
	discarding.Wait()
	u.receiving.Wait()
	u.close()
}

// closeForSwitch closes the connection to the current host, so that the program's next HTTP request can go to another
// host. It first waits until all outstanding responses have been forwarded to the program.
//
// An error means that the switch is impossible, and the program's connection must end too. The program can then retry
// its unanswered requests on a new connection.
func (u *upstream) closeForSwitch() error {
	defer u.close()
	if u.pipeline.requestSwitch() == canSwitch {
		_ = u.hostConn.SetLinger(-1)
		_ = u.hostConn.Close()
		u.receiving.Wait()
		return nil
	}
	// The proxy can no longer match this host's responses to the program's requests, so it can't tell when to switch to
	// the next host. Instead it lets this host finish, and then ends the program's connection.
	//
	// CloseWrite is delayed until the host has fallen silent, because many servers abort a response when their client
	// closes its side.
	var received uint64
	isSilent := func() bool {
		before := received
		received = infoOf(u.hostConn).Bytes_received
		return received == before
	}
	stopSending := func() {
		// Errors are ignored, because the goroutine that reads from the host reports them.
		_ = u.hostConn.CloseWrite()
		_ = u.hostConn.SetReadDeadline(time.Now().Add(shortTimeout))
	}
	stopWatching := watch(shortTimeout/2, isSilent, stopSending)
	defer stopWatching()
	u.receiving.Wait()
	u.programConn.awaitAcked(shortTimeout)
	return errCannotSwitchHost
}

// reset ends both connections at once, and discards what has not been sent yet.
func (u *upstream) reset() {
	_ = u.hostConn.SetLinger(0) // This call fails only if the socket is already closed.
	u.hostConn.Close()
	u.programConn.Close()
}

func (u *upstream) close() {
	if u.hostConn != nil {
		u.unwatch()
		u.hostConn.Close()
	}
	if u.largeBuffer {
		u.dialer.largeBuffers.release()
	}
	u.dialer.policy.forget(u)
}
