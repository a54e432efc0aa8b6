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

// These errors, and the three error types below, are the reasons for which the agent ends a session. Other errors
// normally come from the connection.
var (
	errSilent       = errors.New("no response in time")
	errUnreachable  = errors.New("no connection in time")
	errOldTerm      = errors.New("it belongs to an earlier term")
	errNewTerm      = errors.New("the term has changed")
	errNodeChanged  = errors.New("the description of the node in its Hello is outdated")
	errOtherEpoch   = errors.New("the leader knows a registration that the Hello did not name")
	errStuck        = errors.New("no response in time, although the other control nodes hear from it")
	errLeaseLapsed  = errors.New("the lease lapsed")
	errLeaseRevoked = errors.New("the leader reports that the lease is over")
	errSaidGoodbye  = errors.New("said goodbye")
	errUnexpected   = errors.New("unexpected response")
)

// redirectError means that the contacted control node is not the leader. addr is the leader's address, or empty if
// there is no leader.
type redirectError struct{ addr string }

func (r *redirectError) Error() string { return fmt.Sprintf("not the leader, try %q", r.addr) }

// leaderChangedError means that the contacted control node does not respond, and another one is now the leader.
type leaderChangedError struct{ by string }

func (r *leaderChangedError) Error() string {
	return fmt.Sprintf("no response in time, and %s leads now", r.by)
}

// refusedError means that the leader has refused to register this node.
type refusedError struct{ reason string }

func (r *refusedError) Error() string { return "refused: " + r.reason }

// Attempts starts, stops and tracks the attempts on this node. The agent's supervisor implements it. The methods fail
// only after the supervisor has stopped.
type Attempts interface {
	// Assign starts an attempt.
	Assign(runner.Assignment) error
	// Stop ends an attempt at the leader's request. grace is the grace period in the request, or zero if the request
	// has none.
	Stop(id task.AttemptID, why *runner.Stopped, grace time.Duration) error
	// SetHosts replaces an attempt's host allowlist, unless the current allowlist has a higher version. If headers is
	// not nil, it also replaces the HTTP headers that the agent adds to the attempt's requests. SetHosts does not wait
	// for the changes to take effect.
	SetHosts(id task.AttemptID, version uint64, allowed []string, headers *task.Headers) error
	// SetIdentity replaces an attempt's identity tokens. It does not wait until the container has them.
	SetIdentity(id task.AttemptID, files task.IdentityFiles) error
	// Answered handles the leader's acknowledgement of an attempt's status report. The parameter final is true if the
	// report was about the attempt's end. The parameter stale is true if the leader no longer needs the attempt.
	Answered(id task.AttemptID, final, stale bool) error
	// Unsettled returns the running attempts, and the attempts whose result the leader has not acknowledged.
	//
	// It leaves out abandoned attempts, which the agent is killing without reporting a result. If awaitAbandoned is
	// set, Unsettled first waits until those attempts have ended.
	Unsettled(ctx context.Context, awaitAbandoned bool) ([]Unsettled, error)
}

// Config holds the dependencies of a Session. The fields Controls, Dial, Now and Leave are documented in agent.Config.
type Config struct {
	Controls func() (addrs []string, changed <-chan struct{})
	Dial     func(ctx context.Context, addr string) (*grpc.ClientConn, error)
	Now      func() time.Duration
	Leave    func()
	Node     func() *task.Node // Node returns the description of this node that is sent to the leader.
	// SpoolFree returns how many bytes of task output this node can take over from nodes that leave the cluster. The
	// field is nil if this node accepts no such output.
	SpoolFree func() int64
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

// Session keeps this node connected to the leader. It finds the leader, and registers the node or resumes the node's
// earlier registration. It starts again when the connection breaks.
type Session struct {
	cfg              Config
	goodbyeRequested chan struct{}                // goodbyeRequested is closed by Goodbye.
	current          atomic.Pointer[leaderStream] // current is the open stream to the leader, or nil.

	// The following fields need no lock, because only one goroutine uses each of them at a time. Normally that is the
	// goroutine of Run. During a session, conns is used only by the goroutine that watches for an unresponsive leader
	// (see lookout).
	conns   *connections
	targets targets
	// highestTerm is the highest Raft term that this node has seen.
	highestTerm uint64
	epoch       uint64 // epoch numbers this node's latest registration with a leader, even an expired one.
	leader      string // leader is the address of the control node with which this node last had a session.
}

// New returns a Session that is not connected. Run connects it.
func New(cfg Config) *Session {
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return &Session{cfg: cfg, goodbyeRequested: make(chan struct{}),
		conns: newConnections(cfg.Dial), targets: newTargets(random)}
}

// Leader returns the address and the term of the leader, or false if no session is open.
func (s *Session) Leader() (addr string, term uint64, connected bool) {
	if l := s.current.Load(); l != nil {
		return l.addr, l.term, true
	}
	return "", 0, false
}

// Goodbye tells the leader that all attempts have ended and that the node gives up its lease. Run returns once the
// leader has responded. Goodbye does not block, and may be called only once.
func (s *Session) Goodbye() { close(s.goodbyeRequested) }

// Run keeps a session open until ctx ends, or until the leader has responded to Goodbye.
func (s *Session) Run(ctx context.Context) {
	defer s.conns.keep(ctx, nil)
	for ctx.Err() == nil {
		addr := s.nextControlNode(ctx)
		if addr == "" {
			continue // Either ctx has ended, or the list of control nodes has changed.
		}
		err := s.runSession(ctx, addr)
		if ctx.Err() != nil || errors.Is(err, errSaidGoodbye) {
			return
		}
		s.handleFailure(addr, err)
	}
}

// nextControlNode returns the address of the next control node to try. It may first pause, to space out retries. If no
// control node is known, it waits until the list of control nodes changes. It then returns "", and must be called
// again.
func (s *Session) nextControlNode(ctx context.Context) string {
	addrs, changed := s.cfg.Controls()
	if len(addrs) == 0 && s.leader != "" {
		// The agent has discovered no control node through gossip, so it tries the last known leader.
		addrs = []string{s.leader}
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

// maxWarnings limits the noise in the log. After more than maxWarnings consecutive failures, further failures are
// logged at debug level instead of as warnings.
const maxWarnings = 10

// handleFailure decides which control node to try next after a session has ended with err.
//
// It usually keeps the gRPC connection open, because gRPC detects broken connections by itself. Reconnecting could also
// do harm: if the leader stepped down because it was overloaded, handshakes from all agents would add to its load.
func (s *Session) handleFailure(addr string, err error) {
	now := time.Now()
	var redirect *redirectError
	var refusal *refusedError
	var successor *leaderChangedError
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
	case errors.Is(err, errLeaseRevoked), errors.Is(err, errLeaseLapsed), errors.Is(err, errNewTerm):
		say("the session with the leader ended")
		s.targets.again(addr, now)
	case errors.Is(err, errNodeChanged), errors.Is(err, errOtherEpoch):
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

// runSession runs one session with a control node, and returns the reason why the session ended.
func (s *Session) runSession(ctx context.Context, addr string) error {
	epoch, leaseLapsed := s.cfg.Lease.Begin()
	// epoch identifies the node's current registration with the leader. If it is 0, the node must register anew, and
	// Unsettled first waits until the attempts that the agent is killing have ended. The list that is sent to the
	// leader omits those attempts, and the leader assumes that every unlisted attempt has ended.
	running, err := s.cfg.Attempts.Unsettled(ctx, epoch == 0)
	if err != nil {
		return err
	}
	if wait.IsClosed(leaseLapsed) {
		// A lease lapsed while Unsettled was waiting, so the list of attempts is outdated.
		return errLeaseLapsed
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
	l := &leaderStream{lookout: look, ctx: ctx, cfg: &s.cfg, targets: &s.targets,
		goodbyeRequested: s.goodbyeRequested, term: s.highestTerm, epoch: s.epoch, addr: addr,
		leaseLapsed: leaseLapsed, cancel: cancel, awaitTurn: s.awaitTurn, proposeImage: s.proposeImage}
	err = l.open(ctx, conn, epoch, running)
	s.highestTerm, s.epoch = l.term, l.epoch
	if err == nil {
		s.leader = addr
		s.current.Store(l)
		err = l.serve(ctx)
		s.current.Store(nil)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errSaidGoodbye) {
		return cause // The stream has failed only because ctx was cancelled, so cause is the real reason.
	}
	return err
}

// explainEOF replaces io.EOF with an error that says that the control node has closed the stream. It returns other
// errors unchanged.
func explainEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the control node ended the session")
	}
	return err
}
