// Package dispatch manages the agents' sessions with the leader: registrations and
// leases, assignments to agents, and results from them.
//
// The leader counts a lease from the moment it answers a heartbeat, the agent from the
// moment it sent it, so that the lease always expires first on the agent. A heartbeat is
// answered only after a leadership check that began after its arrival, and never once its
// epoch is marked as expired. Only after that mark is the loss of the node proposed.
//
// A new registration declares all attempts ended that it does not name. It therefore names the epoch that it replaces,
// and the agent must register again if that is not the node's last epoch. So a delayed registration does no harm.
//
// Overload must not cost the cluster its agents, because their return would add to the load. A heartbeat therefore
// never waits for the log, in which submitted tasks queue up, and its response is sent before the next assignment. The
// losses of many agents share log entries, and so do their registrations. See also checks.go and election.go.
package dispatch

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/auth/identity"
	"ecs/control/inventory"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/control/store/secrets"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/version"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Log is the part of the replicated log that sessions need.
type Log interface {
	// Propose commits a command; see replica.Node.
	Propose(ctx context.Context, c state.Command) (state.Outcome, error)
	// VerifyAtNextBeat returns nil if this node led at some moment after the call. It
	// waits for the next regular heartbeats of the log.
	VerifyAtNextBeat(ctx context.Context) error
}

// Failures adds the leader's decisions on failed starts to the reports of agents; see failedstart.Memory.
type Failures interface {
	Complete(sn *state.Snapshot, report state.Command, offline bool, now time.Time) state.Command
}

// Config configures a Server. All fields but Election and Objects are required.
type Config struct {
	Log      Log
	Snapshot func() *state.Snapshot
	Batches  Batches
	Failures Failures
	// LeaderAddr returns the ID and gRPC address of the leader, or "".
	LeaderAddr func() (id, addr string)
	// Election lets agents wait for a new leader. If it is nil, they are redirected at once.
	Election Election
	// Peer returns the identity in the certificate of a call's client.
	Peer func(context.Context) (pki.Identity, error)
	// OpenSecrets decrypts the secrets of a task for its agent.
	OpenSecrets func(id task.ID, sealed []byte) (task.Secrets, error)
	// Seal decrypts the secrets and the logins that owners have stored.
	Seal secrets.Box
	// Issuer signs the identity tokens of tasks.
	Issuer *identity.Issuer
	// Objects is the object store to which agents upload results, or nil.
	Objects *objects.Store
	// Now is a monotonic clock that also counts suspended time.
	Now     func() time.Duration
	Logger  *slog.Logger
	Metrics *metrics.Metrics
}

// Server answers agents. While Lead runs it serves sessions; otherwise it redirects
// agents to the leader.
type Server struct {
	rpc.UnimplementedSessionsServer
	cfg Config
	mu  struct {
		sync.Mutex
		leadership *leadership // nil while not leading
		// changed is closed when leadership changes.
		changed chan struct{}
	}
}

// New returns a Server that redirects agents until Lead is called.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg}
	s.mu.changed = make(chan struct{})
	return s
}

// leadership is the state of a Server during one term as leader.
type leadership struct {
	cfg    *Config
	term   uint64
	ctx    context.Context
	checks *checks
	images *inventory.Index

	mu struct {
		sync.Mutex
		leases      map[task.NodeID]*lease
		sessions    map[task.NodeID]*session
		times       map[task.AttemptID]*attemptTimes
		handovers   map[task.AttemptID]*handover // by the output that is being handed over
		warmVersion uint64                       // see Hints
		shares      prewarmShares
		// changed is closed when the result of Hints may have changed.
		changed chan struct{}
	}
	active sync.WaitGroup // sessions
}

// Lead serves agents as the leader of a term until ctx ends. The caller must have applied
// all committed entries, so that the snapshot contains every registration. Each
// registered node gets a full lease and margin from now on.
func (s *Server) Lead(ctx context.Context, term uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &leadership{cfg: &s.cfg, term: term, ctx: ctx}
	t.checks = newChecks(s.cfg.Log.VerifyAtNextBeat, func(took time.Duration) {
		s.cfg.Logger.Warn("a leadership check was slow: this machine, or the network to the other control nodes, may be overloaded", "took", took)
	})
	t.images = inventory.New()
	t.mu.leases = make(map[task.NodeID]*lease)
	t.mu.sessions = make(map[task.NodeID]*session)
	t.mu.times = make(map[task.AttemptID]*attemptTimes)
	t.mu.handovers = make(map[task.AttemptID]*handover)
	t.mu.changed = make(chan struct{})
	t.adoptLocked(s.cfg.Snapshot(), s.cfg.Now()) // t is not shared yet, so the lock is not needed
	s.setLeadership(t)
	defer func() {
		s.setLeadership(nil)
		cancel()
		t.active.Wait()
	}()

	var g sync.WaitGroup
	g.Go(func() { t.checks.run(ctx) })
	err := t.watchLeases(ctx)
	cancel()
	g.Wait()
	return err
}

func (s *Server) setLeadership(t *leadership) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.leadership = t
	close(s.mu.changed)
	s.mu.changed = make(chan struct{})
}

// acquire returns the current leadership and counts a session in it, or returns nil if
// this node does not lead.
func (s *Server) acquire() *leadership {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.leadership == nil || s.mu.leadership.ctx.Err() != nil {
		return nil
	}
	s.mu.leadership.active.Add(1)
	return s.mu.leadership
}

// Session serves one agent's stream.
func (s *Server) Session(stream rpc.Sessions_SessionServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := first.GetHello()
	if hello == nil || hello.GetNode() == nil {
		return refuse(stream, "the first message of a session must be a hello with the node")
	}
	peer, err := s.cfg.Peer(stream.Context())
	if err != nil {
		return refuse(stream, "identify the agent: "+err.Error())
	}
	if peer.Role != pki.RoleAgent || peer.ID != hello.GetNode().GetId() {
		return refuse(stream, "the certificate is for "+string(peer.Role)+" "+peer.ID+", not for agent "+hello.GetNode().GetId())
	}
	if why := outdated(hello); why != "" {
		return refuse(stream, why)
	}
	s.awaitElection(stream.Context())
	t := s.acquire()
	if t == nil {
		id, addr := s.cfg.LeaderAddr()
		return stream.Send(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Redirect{
			Redirect: &ecsv1.Redirect{Id: id, RpcAddr: addr}}})
	}
	defer t.active.Done()
	err = t.serve(stream, hello)
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// oldestAgents is the oldest log version of an agent that works with this release. Log versions 3
// and 4 change nothing that agents see. An agent before version 5 ignores the options that it added.
const oldestAgents = version.FirstReleasedLog

// outdated returns why an agent's release is too far from this one, or "". An agent's log version
// may be as old as oldestAgents, and at most one newer than that of this node.
func outdated(hello *ecsv1.Hello) string {
	known := version.KnownLog(hello.GetRules())
	if known >= oldestAgents && known <= version.Log+1 {
		return ""
	}
	older := "the agent"
	if known > version.Log {
		older = "the control nodes"
	}
	return fmt.Sprintf("the agent runs version %s (log version %d) and this control node %s (log version %d), which works with agents of log versions %d to %d: install a newer version on %s",
		hello.GetNode().GetVersion(), known, version.String(), version.Log, oldestAgents, version.Log+1, older)
}

func refuse(stream rpc.Sessions_SessionServer, reason string) error {
	return stream.Send(refused(false, reason))
}

func refused(expired bool, reason string) *ecsv1.ControlMessage {
	return &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{
		Refused: &ecsv1.Refused{Expired: expired, Reason: reason}}}
}
