package allowlist

import (
	"bytes"
	"io"
	"sync"
	"time"
)

const (
	// hostPatience is how long a host may take to read the last data of a program that has closed its connection.
	// There is no such limit for a program that reads slowly.
	hostPatience = 2 * time.Minute
	// shortPatience replaces hostPatience if the program has reset its connection. It is also how long a host
	// may be silent in a response without a known end, when the program's next request is for another host.
	shortPatience = 5 * time.Second
	// maxDiscarded is how many bytes a program may send to a host that has gone, while it still reads that host's data.
	maxDiscarded = 1 << 20
)

// upstream is the agent's connection to a host on behalf of a program's connection. Its user copies the
// program's data to the host, and a goroutine of its own copies the answers.
type upstream struct {
	dialer       *dialer
	target       target
	inner, outer *side // to the program, and to the host
	wide         bool  // see maxWide
	unwatch      func() bool
	pipeline     *pipeline // nil unless the agent reads the connection's HTTP requests
	receiving    sync.WaitGroup
}

// startReceiving begins to copy the host's data to the program, and at last the way in which that data has ended.
func (u *upstream) startReceiving() { u.receiving.Go(func() { u.receiveRest(nil) }) }

// startResponses is like startReceiving, but the copy stops when the program turns to another host. first has been read already.
func (u *upstream) startResponses(first []byte) {
	c := newResponseCopier(u.inner, io.MultiReader(bytes.NewReader(first), u.outer),
		func(length int64) error { return u.outer.copyN(u.inner.TCPConn, length) }, u.dialer.spendOnResponse)
	u.receiving.Go(func() {
		if u.pipeline.follow(c) == bound {
			u.receiveRest(c.flush(0))
		}
	})
}

// receiveRest copies the host's data without looking at it. err is the result of the copy so far.
func (u *upstream) receiveRest(err error) {
	if err == nil || err == io.EOF { // WriteTo finds out whether the end was really a reset
		_, err = u.outer.WriteTo(u.inner.TCPConn)
	}
	switch {
	case err == nil:
		_ = u.inner.CloseWrite() // if it fails, the copy in the other direction does too
	case !u.inner.isClosed(): // otherwise the other copy still delivers what the program has sent last
		u.inner.flush(0)
		u.reset()
	}
}

// endSending tells the host how the program has stopped sending. err is the result of the copy.
func (u *upstream) endSending(err error) {
	if err == nil {
		// The data is complete, and should arrive even if the task ends now. The other copy reports errors.
		_, _ = u.outer.SetLinger(-1), u.outer.CloseWrite()
		if infoOf(u.outer).Notsent_bytes > 0 { // once the socket is closed, any byte from the host would discard the rest
			u.outer.flush(drainTimeout)
		}
	} else if !u.outer.isClosed() {
		u.outer.flush(shortPatience)
		u.reset()
	}
}

// finish waits for the rest of the host's data after endSending, and closes both connections.
func (u *upstream) finish(sendErr error) {
	var discarding sync.WaitGroup
	if sendErr == nil {
		// If the program has closed its socket for good, keep-alives find that out, also if the host stays silent.
		u.inner.awaitClosed()
		u.outer.flush(hostPatience)
	} else {
		// A slow reader may acknowledge what it reads, as in HTTP/2. A program that only writes must get an error.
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

// retire closes the connection between two HTTP requests, once the program has got its responses. After an error, the
// program has been told that the connection has ended, and may repeat its other requests on a new one.
func (u *upstream) retire() error {
	defer u.close()
	if u.pipeline.leave() == left {
		_, _ = u.outer.SetLinger(-1), u.outer.Close()
		u.receiving.Wait()
		return nil
	}
	// Many servers abandon a response when their client stops sending, so that is only for a host that has fallen silent.
	var received uint64
	defer watch(shortPatience/2, func() bool {
		before := received
		received = infoOf(u.outer).Bytes_received
		return received == before
	}, func() { _, _ = u.outer.CloseWrite(), u.outer.SetReadDeadline(time.Now().Add(shortPatience)) })() // the copy reports errors
	u.receiving.Wait()
	u.inner.flush(shortPatience)
	return errLastResponse
}

// reset ends both connections at once, and discards what has not been sent yet.
func (u *upstream) reset() {
	_ = u.outer.SetLinger(0) // it fails if the socket is closed already
	u.outer.Close()
	u.inner.Close()
}

func (u *upstream) close() {
	if u.outer != nil {
		u.unwatch()
		u.outer.Close()
	}
	if u.wide {
		u.dialer.wide.release()
	}
	u.dialer.policy.forget(u)
}
