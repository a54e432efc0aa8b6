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
	// shortTimeout limits the waits on a connection that cannot end normally:
	//   - After a program has reset its connection, the host has this long to read the program's remaining data.
	//   - If the end of a response is unknown, closeForSwitch waits this long for more data from the host.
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
	// largeBuffer is true if hostConn has a large receive buffer, which takes one of the task's maxLargeBuffers slots.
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
// request for another host on the same connection, the copying stops after the outstanding responses. alreadyRead holds
// the bytes that the caller has read from the host.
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
		// A connection reset can look like an EOF. WriteTo can tell the two apart, so it is called even after an EOF.
		_, err = u.hostConn.WriteTo(u.programConn.TCPConn)
	}
	switch {
	case err == nil:
		// The host has finished sending. If CloseWrite fails, the connection to the program is broken. The goroutine
		// that reads from the program notices that too, so the error is ignored here.
		_ = u.programConn.CloseWrite()
	case !u.programConn.isClosed():
		// Copying from the host has failed, so both connections are reset. There is no reset if the program's
		// connection is already closed, because a reset could discard the program's last data before the host gets it.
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

// finish waits until the rest of the host's data has been copied, and then closes both connections. It is called after
// endSending, with the same error.
func (u *upstream) finish(sendErr error) {
	var discarding sync.WaitGroup
	if sendErr == nil {
		// Wait until the connection to the program has ended. If the program closes its socket while the host stays
		// silent, no data flows that would reveal the close. TCP keep-alives reveal it instead, so the wait does not
		// hang.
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
// host. It first waits until the program has received all outstanding responses. It returns an error if the program's
// connection cannot be used for further requests. The program may then retry them on a new connection.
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
