package container

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"

	"ecs/agent/runtime"
	"ecs/agent/runtime/container/initwire"
	"ecs/internal/sandbox"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// helperWait is how long a call waits for the helper to connect before the helper counts as dead.
	// It shares the task's CPU time.
	helperWait = 5 * time.Second
	// nonceTimeout is shorter, so that a silent connection of a program does not make calls fail.
	nonceTimeout = time.Second
	// refusalPause keeps a program that connects again and again from keeping the agent busy.
	refusalPause = 10 * time.Millisecond
)

// helperLink is the connection to the helper in a container's init, on which each call has a stream.
// Like init, the helper connects outwards, because gVisor lets no connection in.
type helperLink struct {
	life      *Lifetime
	procs     *processes
	limits    *allowance
	pause     *pause
	dirs      *Dirs
	dir       string          // has the socket
	ended     <-chan struct{} // closed when the task's program has ended
	wanted    bool            // the task accepts commands; set before the container starts
	isSandbox bool            // the task has no program; set with wanted
	fresh     bool            // this process has started the container, so its init is not that of an earlier release

	resources   task.Resources // set with wanted
	limitOnce   sync.Once
	unthrottler *unthrottler
	conn        atomic.Pointer[net.UnixConn] // that of the latest session

	mu      sync.Mutex
	session *yamux.Session // nil: not connected
	changed chan struct{}  // closed when session changes
	calls   int
	counted uint64 // how often calls has changed
}

// nonce proves that a connection is the helper's. It is derived from init's, so that an adoption
// needs no further record, and so that the helper can't take the place of init.
func (h *helperLink) nonce() string {
	sum := sha256.Sum256([]byte("helper " + h.procs.nonce))
	return hex.EncodeToString(sum[:])
}

// provide gives the container its helper if it needs one, and completes the helper's settings.
func (h *helperLink) provide(settings *initwire.Helper, log *slog.Logger) error {
	if !h.wanted {
		return nil
	}
	settings.Nonce, h.fresh = h.nonce(), true
	binary, err := h.dirs.helper.install()
	if err == nil {
		err = os.Link(binary, filepath.Join(h.dir, initwire.HelperBinary))
	}
	if err != nil {
		return fmt.Errorf("give the container its helper: %w", err)
	}
	listener, err := listenAt(h.dir, initwire.HelperSocket) // now, so that the helper's first try succeeds
	if err == nil {
		h.life.Go(func() { h.serve(listener, log) })
	}
	return err
}

// adopt waits for the helper of a container that an earlier process has started.
func (h *helperLink) adopt(log *slog.Logger) {
	if h.wanted {
		h.life.Go(func() { h.serve(nil, log) })
	}
}

// serve keeps a connection to the helper until the container is removed. The socket exists only
// while there is no connection.
func (h *helperLink) serve(listener *initListener, log *slog.Logger) {
	for pauses := (wait.Backoff{First: refusalPause, Longest: time.Second}); ; listener = nil {
		var err error
		if listener == nil {
			listener, err = listenAt(h.dir, initwire.HelperSocket)
		}
		if err == nil {
			err = h.serveOne(listener, log)
		}
		if h.life.Err() != nil || wait.IsClosed(h.ended) {
			return
		}
		if err != nil {
			log.Warn("could not connect to the process that runs commands in the container, retrying", "container", h.procs.String(), "err", err)
		}
		if pauses.Wait(h.life) != nil || wait.IsClosed(h.ended) {
			return
		}
	}
}

func (h *helperLink) serveOne(listener *initListener, log *slog.Logger) error {
	conn, err := h.accept(listener.l)
	listener.close()
	if err != nil {
		return err
	}
	if h.fresh && !h.procs.inGVisor() {
		h.protect(conn, log)
	}
	config := yamux.DefaultConfig()
	config.EnableKeepAlive, config.LogOutput = false, io.Discard
	config.StreamOpenTimeout, config.StreamCloseTimeout = 0, helperWait
	session, err := yamux.Client(&withoutPings{ReadWriteCloser: conn}, config)
	if err != nil {
		conn.Close()
		return err
	}
	var lending sync.WaitGroup
	defer lending.Wait()
	defer session.Close()
	h.conn.Store(conn)
	h.use(session)
	defer h.use(nil)
	if loans, err := session.AcceptStreamWithContext(h.life); err == nil {
		lending.Go(func() { serveLoans(h.life, loans, h.limits, log) })
		_, _ = session.AcceptStreamWithContext(h.life) // the helper opens no other stream, so this waits for the end
	}
	return nil
}

// protect keeps the task's commands from taking the CPU time and the memory that the helper needs. It runs before
// the connection's first call. An agent that is not root cannot do it, and its tasks run all the same.
func (h *helperLink) protect(conn *net.UnixConn, log *slog.Logger) {
	pid, err := PeerPID(conn)
	if err == nil {
		err = favourHelper(pid)
	}
	if err != nil {
		log.Debug("could not raise the priority of the process that runs commands in the container", "container", h.procs.String(), "err", err)
	}
	if !h.isSandbox {
		return
	}
	h.limitOnce.Do(func() {
		if err := limitSharedMemory(h.procs, pid, h.resources); err != nil && os.Geteuid() == 0 {
			log.Warn("could not limit the shared memory of a sandbox", "container", h.procs.String(), "err", err)
		}
	})
}

// accept returns the first connection that comes from the container and has the nonce.
func (h *helperLink) accept(listener *net.UnixListener) (*net.UnixConn, error) {
	defer context.AfterFunc(h.life, func() { listener.SetDeadline(time.Unix(1, 0)) })()
	for {
		conn, err := listener.AcceptUnix()
		if err != nil {
			return nil, err
		}
		if h.isHelper(conn) {
			return conn, nil
		}
		conn.Close()
		if err := wait.Sleep(h.life, refusalPause); err != nil {
			return nil, err
		}
	}
}

func (h *helperLink) isHelper(conn *net.UnixConn) bool {
	if pid, err := PeerPID(conn); err != nil || !h.procs.contains(pid) || conn.SetReadDeadline(time.Now().Add(nonceTimeout)) != nil {
		return false
	}
	defer context.AfterFunc(h.life, func() { conn.Close() })()
	want := []byte(h.nonce())
	got := make([]byte, len(want))
	_, err := io.ReadFull(conn, got)
	return err == nil && subtle.ConstantTimeCompare(got, want) == 1 && conn.SetReadDeadline(time.Time{}) == nil
}

func (h *helperLink) use(session *yamux.Session) {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.changed)
	h.session, h.changed = session, make(chan struct{})
}

// open does what runtime.Tunneler.Tunnel describes.
func (h *helperLink) open(ctx context.Context) (io.ReadWriteCloser, error) {
	session, err := h.awaitSession(ctx)
	if err != nil {
		return nil, err
	}
	defer h.count(-1)
	if h.count(1) > sandbox.MaxCalls {
		return nil, runtime.ErrTooManyCalls
	}
	stream, err := session.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("call the helper of container %s: %w", h.procs, err)
	}
	h.count(1)
	open, closed := context.WithCancel(h.life)
	unanswered, answered := context.WithCancel(open)
	var helping sync.WaitGroup
	helping.Go(func() { h.unthrottler.assist(unanswered) })
	return &helperCall{Stream: stream, awaitThaw: func() error { return h.pause.await(open) }, answered: answered,
		done: sync.OnceFunc(func() { closed(); helping.Wait(); h.count(-1) })}, nil
}

// callCounts returns how many calls are open, and a number that rises with each call.
func (h *helperLink) callCounts() (open int, ever uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.calls, h.counted
}

func (h *helperLink) count(calls int) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counted++
	h.calls += calls
	return h.calls
}

func (h *helperLink) awaitSession(ctx context.Context) (*yamux.Session, error) {
	if !h.wanted {
		return nil, runtime.ErrNoHelper
	}
	var dead <-chan time.Time
	if !h.isSandbox && !h.fresh { // only an earlier release has a helper that can end before its task
		dead = time.After(helperWait)
	}
	for {
		h.mu.Lock()
		session, changed := h.session, h.changed
		h.mu.Unlock()
		if session != nil && !session.IsClosed() {
			return session, nil
		}
		select {
		case <-changed:
		case <-h.ended:
			return nil, runtime.ErrEnded
		case <-dead:
			return nil, runtime.ErrNoHelper
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// helperCall is the stream of one call.
type helperCall struct {
	*yamux.Stream
	awaitThaw      func() error
	answered, done func()
}

// Write waits while the container is frozen, because yamux gives up if the helper does not read.
func (c *helperCall) Write(p []byte) (int, error) {
	if err := c.awaitThaw(); err != nil {
		return 0, err
	}
	return c.Stream.Write(p)
}

// Read notes that the helper has answered.
func (c *helperCall) Read(p []byte) (int, error) {
	defer c.answered()
	return c.Stream.Read(p)
}

// Close also ends reads, which yamux would continue until the helper closes its side.
func (c *helperCall) Close() error {
	c.done()
	_ = c.SetDeadline(time.Unix(1, 0)) // always nil
	return c.Stream.Close()
}
