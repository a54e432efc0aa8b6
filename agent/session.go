package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"

	"ecs/agent/warm"
	"ecs/internal/task"
)

// Reasons for the end of a session. Any other error is the connection's.
var (
	errSilent      = errors.New("no answer in time")
	errUnreachable = errors.New("no connection in time")
	errOldTerm     = errors.New("it belongs to an earlier term")
	errNewTerm     = errors.New("the term has changed")
	errChanged     = errors.New("the description of the node in its Hello is outdated")
	errVoid        = errors.New("the lease lapsed")
	errExpired     = errors.New("the leader reports that the lease is over")
	errSaidGoodbye = errors.New("said goodbye")
	errUnexpected  = errors.New("unexpected answer")
)

// redirected means that the control node is not the leader. addr is the leader, or empty
// if there is none.
type redirected struct{ addr string }

func (r *redirected) Error() string { return fmt.Sprintf("not the leader, try %q", r.addr) }

// refused means that the leader does not register this node.
type refused struct{ reason string }

func (r *refused) Error() string { return "refused: " + r.reason }

// session keeps this node connected to the leader: it finds the leader, registers or
// resumes, and starts again when the connection breaks. All fields except current and
// farewell belong to the goroutine of run.
type session struct {
	cfg        *Config
	lease      *lease
	supervisor *supervisor
	reporter   *reporter
	health     *health
	prewarmer  *prewarmer
	handover   *handover
	transfers  *transfers
	farewell   chan struct{} // closed when the node leaves

	conns   map[string]*connection
	targets targets
	newest  uint64 // the highest known term
	leader  string // the address of the last session

	current atomic.Pointer[leaderStream] // the open stream, for Status
}

func newSession(cfg *Config, l *lease, sup *supervisor, rep *reporter, h *health) *session {
	random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
	return &session{cfg: cfg, lease: l, supervisor: sup, reporter: rep, health: h,
		farewell: make(chan struct{}), conns: map[string]*connection{}, targets: newTargets(random)}
}

// run keeps a session open until ctx ends or goodbye was sent.
func (s *session) run(ctx context.Context) {
	defer s.connectTo(ctx, nil)
	for ctx.Err() == nil {
		addr := s.choose(ctx)
		if addr == "" {
			continue // ctx has ended, or a control node has appeared
		}
		err := s.visit(ctx, addr)
		if ctx.Err() != nil || errors.Is(err, errSaidGoodbye) {
			return
		}
		s.handleFailure(addr, err)
	}
}

// choose returns the next control node to connect to, after a pause if necessary, or ""
// to choose again.
func (s *session) choose(ctx context.Context) string {
	addrs, changed := s.cfg.Controls()
	if len(addrs) == 0 && s.leader != "" {
		addrs = []string{s.leader} // gossip knows no control node, so try the last leader
	}
	addr, pause := s.targets.next(addrs, time.Now())
	if addr == "" {
		select {
		case <-changed:
		case <-ctx.Done():
		}
		return ""
	}
	s.connectTo(ctx, append(slices.Clone(addrs), addr))
	if pause > 0 {
		sleep(ctx, pause)
	}
	return addr
}

// After maxWarnings consecutive failures, further ones are only logged at debug level.
const maxWarnings = 10

// handleFailure decides how to continue after a session has ended.
func (s *session) handleFailure(addr string, err error) {
	now := time.Now()
	var redirect *redirected
	var refusal *refused
	log := s.cfg.Log.With("control", addr, "err", err)
	say := log.Warn
	if s.targets.fails > maxWarnings {
		say = log.Debug
	}
	switch {
	case errors.As(err, &redirect):
		log.Debug("redirected")
		s.targets.redirected(addr, redirect.addr, now)
		return
	case errors.As(err, &refusal):
		log.Error("registration refused")
		s.targets.refused()
		return
	case errors.Is(err, errExpired), errors.Is(err, errVoid), errors.Is(err, errNewTerm):
		say("the session with the leader ended")
		s.targets.again(addr, now)
		return
	case errors.Is(err, errChanged):
		s.targets.again(addr, now)
		return
	case errors.Is(err, errUnreachable):
		say("can't reach a control node")
		s.targets.fellSilent(addr, now)
		return // the connection attempt continues
	case errors.Is(err, errSilent):
		say("a control node does not answer")
		s.targets.fellSilent(addr, now)
	default:
		say("the connection to the leader broke")
		s.targets.failed(now)
	}
	s.hangUp(addr)
}

// connection is a connection to a control node. There is one to each of them, so that a
// session with a new leader needs no new handshake.
type connection struct {
	*grpc.ClientConn
	made time.Time
}

// connectTimeout is how long a connection attempt may take before a new one is started:
// if the other side was not reachable, packets are only repeated after growing pauses.
const connectTimeout = 5 * time.Second

// connectTo starts connections to these control nodes and closes all others.
func (s *session) connectTo(ctx context.Context, addrs []string) {
	for addr := range s.conns {
		if !slices.Contains(addrs, addr) {
			s.hangUp(addr)
		}
	}
	for _, addr := range addrs {
		if c, err := s.conn(ctx, addr); err == nil {
			c.Connect()
		}
	}
}

// conn returns the connection to a control node, and makes a new one if necessary.
func (s *session) conn(ctx context.Context, addr string) (*connection, error) {
	if c := s.conns[addr]; c != nil {
		switch state := c.GetState(); {
		case state == connectivity.TransientFailure, state == connectivity.Connecting && time.Since(c.made) > connectTimeout:
			s.hangUp(addr) // otherwise gRPC would wait before it retries
		default:
			return c, nil
		}
	}
	c, err := s.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	s.conns[addr] = &connection{ClientConn: c, made: time.Now()}
	return s.conns[addr], nil
}

func (s *session) hangUp(addr string) {
	if c := s.conns[addr]; c != nil {
		delete(s.conns, addr)
		_ = c.Close() // fails only if it was closed before
	}
}

// visit opens a session with one control node and returns when it ends, with the reason.
func (s *session) visit(ctx context.Context, addr string) error {
	epoch, void := s.lease.begin()
	// The leader treats attempts that the Hello does not name as ended, so they have to
	// end first.
	running, err := s.supervisor.runningAttempts(ctx, epoch == 0)
	if err != nil {
		return err
	}
	if isClosed(void) {
		return errVoid // meanwhile the list of attempts has changed
	}
	conn, err := s.conn(ctx, addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	l := &leaderStream{session: s, addr: addr, void: void, cancel: cancel}
	err = l.open(ctx, conn, epoch, running)
	if err == nil {
		s.leader = addr
		s.current.Store(l)
		err = l.serve(ctx)
		s.current.Store(nil)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, errSaidGoodbye) {
		return cause // the cause, and not its effect on the stream
	}
	return err
}

// node describes this node for its registration.
func (s *session) node() *task.Node {
	engine, now := s.health.description(), s.health.state()
	attributes := map[string]string{}
	for name, value := range s.cfg.Attributes {
		attributes[name] = value
	}
	if engine.Egress {
		attributes[task.AttributeEgress] = "true"
	} else if engine.EgressWhy != "" {
		attributes[task.AttributeEgressWhy] = engine.EgressWhy
	}
	if engine.GVisor {
		attributes[task.AttributeGVisor] = "true"
	} else if engine.GVisorWhy != "" {
		attributes[task.AttributeGVisorWhy] = engine.GVisorWhy
	}
	if engine.Direct != "" {
		attributes[task.AttributeDirect] = engine.Direct
	} else if engine.DirectWhy != "" {
		attributes[task.AttributeDirectWhy] = engine.DirectWhy
	}
	attributes[task.AttributeWarmSlots] = strconv.Itoa(warm.Slots(s.cfg.WarmCount, s.cfg.WarmMemory))
	gossip := ""
	if s.cfg.GossipAddr != nil {
		gossip = s.cfg.GossipAddr()
	}
	return &task.Node{GossipAddr: gossip, ID: s.cfg.ID, Name: s.cfg.Name, Zone: s.cfg.Zone, Version: s.cfg.Version,
		Capacity: s.cfg.Capacity, Attributes: attributes, OutputAddr: s.cfg.OutputAddr,
		Engine: engine.Description, Unfit: now.unfit}
}

// broken explains a closed stream: without an error it means that the control node has
// stopped.
func broken(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the control node ended the session")
	}
	return err
}
