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
	// helperWait is how long a call waits for the helper to connect before the helper counts as dead. The helper can be
	// slow, because it shares the task's CPU time.
	helperWait = 5 * time.Second
	// nonceTimeout is how long a process that has connected may take to send the secret nonce, which proves that it is
	// the helper. The agent checks one connection at a time, so the task's program could delay the real helper by
	// connecting and sending nothing. nonceTimeout is shorter than helperWait, so that one such delay does not fail the
	// calls that wait for the helper.
	nonceTimeout = time.Second
	// refusalPause is how long the agent sleeps after it has refused a connection. Without the sleep, a program that
	// connects in a loop would keep the agent busy.
	refusalPause = 10 * time.Millisecond
)

// helperLink is the agent's connection to a container's helper, the part of ecs-init that serves calls. A call is a
// request such as running a command or reading a file. Each call has its own stream on the connection.
//
// The helper connects to the agent, and not the other way round, because gVisor lets no connection into a container.
type helperLink struct {
	life   *Lifetime
	procs  *processes
	limits *allowance
	pause  *pause
	dirs   *Dirs
	dir    string          // dir is the host directory that holds the helper's socket.
	ended  <-chan struct{} // closed when the task's program has ended
	// wanted is true if the task accepts commands, and therefore needs ecs-helper. This field, isSandbox and resources
	// are all set when the container gets its task, before the program starts.
	wanted    bool
	isSandbox bool // isSandbox is true if the task has no program.
	// fresh is true if the container was started since the agent's last restart, and so runs this release's ecs-init.
	// An older container may run the ecs-init of an earlier release.
	fresh bool

	resources   task.Resources // resources holds the task's limits.
	limitOnce   sync.Once
	unthrottler *unthrottler
	conn        atomic.Pointer[net.UnixConn] // conn is the socket of the latest yamux session.

	mu      sync.Mutex
	session *yamux.Session // nil: not connected
	changed chan struct{}  // closed when session changes
	calls   int
	counted uint64 // counted rises whenever calls changes, so it reveals activity between two checks.
}

// nonce returns the secret with which the helper proves its identity when it connects. The secret is a hash of
// ecs-init's nonce. A restarted agent can therefore compute it again without storing it, and the helper can't use it to
// pose as ecs-init.
func (h *helperLink) nonce() string {
	sum := sha256.Sum256([]byte("helper " + h.procs.nonce))
	return hex.EncodeToString(sum[:])
}

// provide makes ecs-helper available in the container, if the task accepts commands. It hard-links the helper's binary
// into the container's directory, and listens for the helper's connection. It also sets settings.Nonce to the secret
// with which the helper proves its identity.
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
	// Open the socket before the helper starts, so that the helper's first try to connect succeeds.
	listener, err := listenAt(h.dir, initwire.HelperSocket)
	if err == nil {
		h.life.Go(func() { h.serve(listener, log) })
	}
	return err
}

// adopt starts listening for the helper of a container that an earlier agent process has started. It does not block.
func (h *helperLink) adopt(log *slog.Logger) {
	if h.wanted {
		h.life.Go(func() { h.serve(nil, log) })
	}
}

// serve keeps the agent connected to the container's ecs-helper until the task's program ends or the container is
// removed. It listens on a Unix socket, and deletes the socket file once the helper has connected. If the connection is
// lost, serve creates the socket again and waits for the helper to reconnect.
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
		// Wait until the session or h.life ends. This call returns only then, because the helper never opens a second
		// stream.
		_, _ = session.AcceptStreamWithContext(h.life)
	}
	return nil
}

// protect keeps the task's commands from starving the helper of CPU time and memory. It raises the helper's priority,
// and in a sandbox it also limits the shared memory. It runs before the agent sends the helper any request on conn.
//
// Both steps require root. If the agent does not run as root, the task runs without this protection.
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

// callCounts returns the number of requests to the helper that are in progress. It also returns a counter that rises
// whenever a request begins or ends. Comparing two readings of the counter shows whether the helper was used in
// between.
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
	// Limit the wait if an earlier agent process started the container. The container may then be from an earlier ECS
	// release, in which the helper can die while the task keeps running. That can't happen in a sandbox or in the
	// current release, so they need no limit.
	if !h.isSandbox && !h.fresh {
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

// helperCall is the stream for one request to the helper, such as running a command.
type helperCall struct {
	*yamux.Stream
	awaitThaw      func() error
	answered, done func()
}

// Write sends data to the helper. If the container is frozen, Write first waits until it is thawed. A frozen helper
// reads nothing, and yamux fails a write that is blocked for 10 seconds.
func (c *helperCall) Write(p []byte) (int, error) {
	if err := c.awaitThaw(); err != nil {
		return 0, err
	}
	return c.Stream.Write(p)
}

// Read reads the helper's response. While a call waits for the response to begin, the agent may let the container
// exceed its CPU limit, so that busy processes cannot starve the helper. This call stops getting that extra CPU time
// when the first Read returns.
func (c *helperCall) Read(p []byte) (int, error) {
	defer c.answered()
	return c.Stream.Read(p)
}

// Close also ends reads, which yamux would continue until the helper closes its side.
func (c *helperCall) Close() error {
	c.done()
	_ = c.SetDeadline(time.Unix(1, 0)) // SetDeadline never fails.
	return c.Stream.Close()
}
