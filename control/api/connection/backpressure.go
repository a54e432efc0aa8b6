package connection

import (
	"net"
	"net/http"
	"runtime"
	"sync/atomic"
	"time"

	"ecs/internal/wait"
)

// A refusal costs about a seventh of the processor time of a whole task, most of it in the kernel and in
// net/http. Callers that ignore Retry-After could therefore keep an overloaded node busy with nothing but
// refusals. Such a node sends each refusal at once, and then reads further requests more slowly. They wait
// in the kernel and at their callers, where they cost it nothing.
const (
	// maxUnread is the longest time for which a connection is not read after a refusal.
	maxUnread = 5 * time.Second
	// resumeEvery is the number of accepted tasks after which the longest-paused connection is resumed.
	resumeEvery = 4
	// maxPaused limits the connections that wait. Further ones are closed after their refusal.
	maxPaused = 2048
	// acceptPause, divided by GOMAXPROCS, is how long an overloaded node waits before it accepts each new connection.
	acceptPause = 10 * time.Millisecond
	// pressureLasts is for how long after a refusal the node counts as overloaded.
	pressureLasts = time.Second
)

// Backpressure slows down callers while the node gets more tasks than the cluster can store.
type Backpressure struct {
	resume   chan struct{} // without a buffer, so that the connections get their turns in order
	paused   atomic.Int64
	accepted atomic.Int64
	refused  atomic.Pointer[time.Time] // the last refusal
}

// NewBackpressure returns a Backpressure for a node that is not overloaded.
func NewBackpressure() *Backpressure { return &Backpressure{resume: make(chan struct{})} }

// Refuse records a refusal before its answer is written. It returns whether Pause has to be called
// afterwards.
func (b *Backpressure) Refuse(w http.ResponseWriter) bool {
	now := time.Now()
	b.refused.Store(&now)
	if b.paused.Load() >= maxPaused {
		w.Header().Set("Connection", "close")
		return false
	}
	return true
}

// remaining returns for how long the node still counts as overloaded.
func (b *Backpressure) remaining() time.Duration {
	if at := b.refused.Load(); at != nil {
		return pressureLasts - time.Since(*at)
	}
	return 0
}

// Accept counts an accepted task.
func (b *Backpressure) Accept() {
	if b.accepted.Add(1)%resumeEvery == 0 {
		wait.Notify(b.resume)
	}
}

// Pause flushes the answer and then blocks the handler. This delays the connection's next request, which net/http reads
// only after the handler has returned. With HTTP/2 it delays the end of the answer, which keeps one stream occupied.
func (b *Backpressure) Pause(w http.ResponseWriter, r *http.Request, stopping <-chan struct{}) {
	if http.NewResponseController(w).Flush() != nil {
		return
	}
	b.paused.Add(1)
	defer b.paused.Add(-1)
	for end := time.Now().Add(maxUnread); ; {
		wait := min(b.remaining(), time.Until(end))
		if wait <= 0 {
			return
		}
		select {
		case <-time.After(wait):
			continue
		case <-b.resume:
		case <-r.Context().Done():
		case <-stopping:
		}
		return
	}
}

// Paced returns a listener that accepts connections slowly while the node is overloaded.
func (b *Backpressure) Paced(l net.Listener) net.Listener { return pacedListener{l, b} }

type pacedListener struct {
	net.Listener
	pressure *Backpressure
}

// Accept implements net.Listener.
func (l pacedListener) Accept() (net.Conn, error) {
	if l.pressure.remaining() > 0 {
		time.Sleep(acceptPause / time.Duration(runtime.GOMAXPROCS(0)))
	}
	return l.Listener.Accept()
}
