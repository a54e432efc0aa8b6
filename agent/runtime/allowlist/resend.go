package allowlist

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// maxResent is how many bytes of a request's body are kept for sending it again.
const maxResent = 256 << 10

var errNotKept = errors.New("the server has closed its connection, and the request's body can't be sent again")

// keptBody lets a transport send a request of HTTP/2 again. Servers routinely close a connection after a number of requests, and
// name those that they have not processed. The program would send these again, but it has another connection than the server.
type keptBody struct {
	from  io.ReadCloser
	sized bool        // the request has a Content-Length
	ended atomic.Bool // from has been read to its end

	mu   sync.Mutex // held while from is read
	read int
	kept []byte // all that has been read, unless that is more than maxResent
}

// keepBody makes a request resendable.
func keepBody(r *http.Request) {
	b := &keptBody{from: r.Body, sized: r.ContentLength > 0}
	r.Body, r.GetBody = &keptReader{body: b}, func() (io.ReadCloser, error) { return &keptReader{body: b}, nil }
}

// keptReader reads a keptBody from its beginning.
type keptReader struct {
	body   *keptBody
	offset int
}

func (r *keptReader) Read(p []byte) (n int, err error) {
	b := r.body
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.offset < b.read && b.read > maxResent:
		return 0, errNotKept
	case r.offset < b.read:
		n = copy(p, b.kept[r.offset:])
	case b.ended.Load():
		return 0, io.EOF
	default:
		n, err = b.from.Read(p)
		b.ended.Store(err == io.EOF)
		if b.read += n; b.read <= maxResent {
			b.kept = append(b.kept, p[:n]...)
		} else {
			b.kept = nil
		}
	}
	r.offset += n
	return n, err
}

// Close interrupts the reading of an unfinished stream. Otherwise the transport would wait for a program that itself waits for a response.
func (r *keptReader) Close() error {
	if r.body.sized || r.body.ended.Load() {
		return nil
	}
	return r.body.from.Close()
}
