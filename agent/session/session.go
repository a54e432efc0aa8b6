// Package session owns the agent's stream to the leader. It finds the leader, sends heartbeats and
// the statuses of attempts, and passes the leader's messages to the parts of the agent.
package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"
	"google.golang.org/grpc"

	"ecs/agent/disk"
	"ecs/agent/handover"
	"ecs/agent/health"
	"ecs/agent/lease"
	"ecs/agent/runner"
	"ecs/agent/warm"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// These errors are the reasons why a session ends. Any other error comes from the connection.
var (
	errSilent      = errors.New("no response in time")
	errUnreachable = errors.New("no connection in time")
	errOldTerm     = errors.New("it belongs to an earlier term")
	errNewTerm     = errors.New("the term has changed")
	errChanged     = errors.New("the description of the node in its Hello is outdated")
	errOtherEpoch  = errors.New("the leader knows a registration that the Hello did not name")
	errStuck       = errors.New("no response in time, although the other control nodes hear from it")
	errVoid        = errors.New("the lease lapsed")
	errExpired     = errors.New("the leader reports that the lease is over")
	errSaidGoodbye = errors.New("said goodbye")
	errUnexpected  = errors.New("unexpected response")
)

// redirected means that the control node is not the leader. addr is the leader's address, or empty if there is no
// leader.
type redirected struct{ addr string }

func (r *redirected) Error() string { return fmt.Sprintf("not the leader, try %q", r.addr) }

// replaced means that the control node does not respond, and that another control node leads now.
type replaced struct{ by string }

func (r *replaced) Error() string { return fmt.Sprintf("no response in time, and %s leads now", r.by) }

// refused means that the leader does not register this node.
type refused struct{ reason string }

func (r *refused) Error() string { return "refused: " + r.reason }

// Attempts is the supervisor of the node's attempts. Its methods fail only after the supervisor has stopped.
type Attempts interface {
	// Assign starts an attempt.
	Assign(runner.Assignment) error
	// Stop ends an attempt at the leader's request. grace is the grace period in the request, or zero if the request
	// has none.
	Stop(id task.AttemptID, why *runner.Stopped, grace time.Duration) error
	// SetHosts replaces an attempt's host allowlist, unless the current allowlist has a higher version. It also
	// replaces the attempt's headers, unless headers is nil. It does not wait until the container has the changes.
	SetHosts(id task.AttemptID, version uint64, allowed []string, headers *task.Headers) error
	// Answered handles the leader's acknowledgement of a status. final means that the status reported the attempt's
	// end. stale means that the task no longer waits for this attempt.
	Answered(id task.AttemptID, final, stale bool) error
	// Unsettled returns the running attempts, and the attempts whose result the leader has not acknowledged. If
	// awaitAbandoned is set, it first waits until all abandoned attempts have ended.
	Unsettled(ctx context.Context, awaitAbandoned bool) ([]Unsettled, error)
}

// Config says how to reach the leader, and which parts of the agent exchange messages with it.
// Controls, Dial, Now and Leave are described in agent.Config.
type Config struct {
	Controls  func() (addrs []string, changed <-chan struct{})
	Dial      func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	Now       func() time.Duration
	Leave     func()
	Node      func() *task.Node // Node describes this node for a Hello.
	SpoolFree func() int64      // SpoolFree returns the space for other agents' output. It is nil if none is accepted.
	Attempts  Attempts
	Reporter  *Reporter
	Lease     *lease.Lease
	Health    *health.Monitor
	Disk      *disk.Manager
	Warm      *warm.Pool
	Prewarmer *warm.Prewarmer
	Sender    *handover.Sender
	Receiver  *handover.Receiver
	Log       *slog.Logger
	Metrics   *metrics.Metrics
}

// Session keeps this node connected to the leader: it finds the leader, registers or resumes, and
// starts again when the connection breaks.
type Session struct {
	cfg      Config
	farewell chan struct{}                // Goodbye closes this channel.
	current  atomic.Pointer[leaderStream] // current is the open stream, or nil.

	// Only the goroutine of Run uses these fields. The exception is conns, which the lookout uses while visit runs.
	conns   *connections
	targets targets
	newest  uint64 // newest is the highest known term.
	epoch   uint64 // epoch is the last known epoch of this node, even if its lease is over.
	leader  string // leader is the address of the control node that had the last session.
}

// New returns a Session that is not connected. Run connects it.
func New(cfg Config) *Session {
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return &Session{cfg: cfg, farewell: make(chan struct{}), conns: newConnections(cfg.Dial), targets: newTargets(random)}
}

// Leader returns the address and the term of the leader, or false if no session is open.
func (s *Session) Leader() (addr string, term uint64, connected bool) {
	if l := s.current.Load(); l != nil {
		return l.addr, l.term, true
	}
	return "", 0, false
}

// Goodbye tells the leader that all attempts have ended and that the node gives up its lease. Run returns when the
// leader has responded. Goodbye does not block, and may be called only once.
func (s *Session) Goodbye() { close(s.farewell) }

// Run keeps a session open until ctx ends, or until the leader has responded to Goodbye.
func (s *Session) Run(ctx context.Context) {
	defer s.conns.keep(ctx, nil)
	for ctx.Err() == nil {
		addr := s.choose(ctx)
		if addr == "" {
			continue // Either ctx has ended, or the list of control nodes has changed.
		}
		err := s.visit(ctx, addr)
		if ctx.Err() != nil || errors.Is(err, errSaidGoodbye) {
			return
		}
		s.handleFailure(addr, err)
	}
}

// choose returns the next control node to connect to, after a pause if necessary. If no control node is known, choose
// waits for a change and returns "", and the caller has to call it again.
func (s *Session) choose(ctx context.Context) string {
	addrs, changed := s.cfg.Controls()
	if len(addrs) == 0 && s.leader != "" {
		addrs = []string{s.leader} // Gossip knows no control node, so try the last leader.
	}
	addr, pause := s.targets.next(addrs, time.Now())
	if addr == "" {
		_ = wait.Signal(ctx, changed)
		return ""
	}
	s.conns.keep(ctx, append(slices.Clone(addrs), addr))
	if pause > 0 {
		_ = wait.Sleep(ctx, pause) // The error is ignored, because Run checks ctx.
	}
	return addr
}

// After maxWarnings consecutive failures, further failures are logged only at debug level.
const maxWarnings = 10

// handleFailure decides how to continue after a session has ended. It usually keeps the connection, because gRPC
// notices by itself when a connection is broken. Reconnecting would also hit a leader that has stepped down under load
// with a handshake from every agent.
func (s *Session) handleFailure(addr string, err error) {
	now := time.Now()
	var redirect *redirected
	var refusal *refused
	var successor *replaced
	log := s.cfg.Log.With("control", addr, "err", err)
	say := log.Warn
	if s.targets.fails > maxWarnings {
		say = log.Debug
	}
	switch {
	case errors.As(err, &redirect):
		log.Debug("redirected")
		s.targets.redirected(addr, redirect.addr, now)
	case errors.As(err, &refusal):
		log.Error("registration refused")
		s.targets.refused()
	case errors.Is(err, errExpired), errors.Is(err, errVoid), errors.Is(err, errNewTerm):
		say("the session with the leader ended")
		s.targets.again(addr, now)
	case errors.Is(err, errChanged), errors.Is(err, errOtherEpoch):
		s.targets.again(addr, now)
	case errors.Is(err, errStuck):
		say("the connection to the leader is stuck")
		s.conns.hangUp(addr)
		s.targets.again(addr, now)
	case errors.Is(err, errUnreachable):
		say("can't reach a control node")
		s.targets.fellSilent(addr, now)
	case errors.As(err, &successor):
		say("a control node does not respond")
		s.targets.fellSilent(addr, now)
		s.targets.follow(successor.by, now)
	case errors.Is(err, errSilent):
		say("a control node does not respond")
		s.targets.fellSilent(addr, now)
		s.conns.hangUp(addr)
	default:
		say("the connection to the leader broke")
		s.targets.failed(now)
	}
}

// visit runs one session with a control node, and returns the reason why the session ended.
func (s *Session) visit(ctx context.Context, addr string) error {
	epoch, void := s.cfg.Lease.Begin()
	// The leader treats attempts that the Hello does not name as ended. Abandoned attempts are not named, so they have
	// to end before a new registration.
	running, err := s.cfg.Attempts.Unsettled(ctx, epoch == 0)
	if err != nil {
		return err
	}
	if wait.IsClosed(void) {
		return errVoid // The lease has lapsed meanwhile, so the list of attempts is outdated.
	}
	conn, err := s.conns.get(ctx, addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	look := newLookout(addr, &s.cfg, s.conns)
	var looking sync.WaitGroup
	defer looking.Wait()
	defer cancel(nil)
	looking.Go(func() { cancel(look.run(ctx)) })
	l := &leaderStream{lookout: look, ctx: ctx, cfg: &s.cfg, targets: &s.targets, farewell: s.farewell, term: s.newest, epoch: s.epoch, addr: addr, void: void, cancel: cancel, awaitTurn: s.awaitTurn}
	err = l.open(ctx, conn, epoch, running)
	s.newest, s.epoch = l.term, l.epoch
	if err == nil {
		s.leader = addr
		s.current.Store(l)
		err = l.serve(ctx)
		s.current.Store(nil)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errSaidGoodbye) {
		return cause // The stream's error is only a consequence of this cause.
	}
	return err
}

// broken turns the io.EOF of a closed stream into an error that says that the control node has ended the session. It
// returns other errors unchanged.
func broken(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the control node ended the session")
	}
	return err
}
