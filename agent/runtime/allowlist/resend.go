package allowlist

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

// maxResent is the size in bytes of the largest request body that the proxy keeps in memory for a retry.
const maxResent = 256 << 10

var errNotKept = errors.New("the server has closed its connection, and the request's body can't be sent again")

// keptBody keeps a copy of the body of an HTTP/2 request, so that the proxy can retry the request.
//
// Servers routinely close a connection after a number of requests, and tell the client which requests they have not
// processed. Without a proxy, the program would retry those requests itself. Behind the proxy, the program never sees
// the server close the connection, so the proxy must retry them.
type keptBody struct {
	from  io.ReadCloser
	sized bool        // sized is true if the request has a Content-Length.
	ended atomic.Bool // ended is true once the original body has been read to its end.

	mu   sync.Mutex // mu is held during each read of the original body.
	read int
	kept []byte // kept holds all bytes read so far. It is nil once more than maxResent bytes have been read.
}

// keepBody replaces the body of a request by a keptBody, so that the request can be retried.
func keepBody(r *http.Request) {
	b := &keptBody{from: r.Body, sized: r.ContentLength > 0}
	r.Body = &keptReader{body: b}
	r.GetBody = func() (io.ReadCloser, error) { return &keptReader{body: b}, nil }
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
		b.read += n
		if b.read <= maxResent {
			b.kept = append(b.kept, p[:n]...)
		} else {
			b.kept = nil
		}
	}
	r.offset += n
	return n, err
}

// Close normally leaves the original request body open, so that a retry can read the rest. The exception is a body that
// has no Content-Length and has not been read to its end. Close closes such a body to interrupt a blocked read.
// Otherwise there could be a deadlock: the HTTP transport would wait for more of the body, while the task's program
// waits for the response.
func (r *keptReader) Close() error {
	if r.body.sized || r.body.ended.Load() {
		return nil
	}
	return r.body.from.Close()
}
