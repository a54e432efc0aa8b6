package ports

import (
	"io"
	"net/http"
	"sync"
	"time"

	"ecs/control/api/route"
)

// upload is the body of a request on its way to a task. A goroutine of the transport reads it, also while the server
// answers, so the handler has to stop that before it returns.
type upload struct {
	w       http.ResponseWriter
	r       *http.Request
	reading sync.WaitGroup

	mu                sync.Mutex
	complete, stopped bool
}

func newUpload(w http.ResponseWriter, r *http.Request) *upload {
	return &upload{w: w, r: r, complete: r.ContentLength == 0}
}

// Read fails if the client sends nothing for stallTimeout. The body as a whole has no time limit.
func (u *upload) Read(p []byte) (int, error) {
	if err := u.beginRead(); err != nil {
		return 0, err
	}
	defer u.reading.Done()
	n, err := u.r.Body.Read(p)
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.complete = err == io.EOF; !u.stopped {
		u.setDeadline(time.Time{})
	}
	return n, err
}

func (u *upload) beginRead() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.complete {
		return io.EOF
	}
	if u.stopped {
		return http.ErrBodyReadAfterClose
	}
	u.reading.Add(1)
	u.setDeadline(time.Now().Add(stallTimeout))
	return nil
}

// Close does nothing, because the HTTP server closes the body.
func (u *upload) Close() error { return nil }

// beforeAnswer makes an HTTP/1 connection end after an answer that begins before the body has ended. net/http then does
// not discard the rest of the body first, and that rest can never be taken for another request.
func (u *upload) beforeAnswer() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.complete && u.r.ProtoMajor == 1 {
		u.w.Header().Set("Connection", "close")
	}
}

// stop waits briefly for a read in progress, and refuses further ones. It reports whether the whole body was read.
func (u *upload) stop() (complete bool) {
	u.mu.Lock()
	if !u.stopped && !u.complete {
		u.setDeadline(time.Now().Add(route.DrainTimeout))
	}
	u.stopped = true
	u.mu.Unlock()
	u.reading.Wait()
	return u.complete
}

func (u *upload) setDeadline(t time.Time) {
	_ = http.NewResponseController(u.w).SetReadDeadline(t) // if the connection is closed, the next read says so
}
