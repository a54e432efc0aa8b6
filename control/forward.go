package control

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// commitTimeout is how long a write waits for a leader that accepts it. It is longer
	// than an election, so that callers do not notice one.
	commitTimeout = 10 * time.Second
	// leaderRetry is how often a write that waits for a leader retries without a
	// notification of a new one.
	leaderRetry = 250 * time.Millisecond
)

var (
	errNoLeader = &task.Error{Code: task.CodeNoLeader,
		Message: "the cluster has no leader at the moment, and nothing was written; try again"}
	errUnknown = &task.Error{Code: task.CodeUnknown,
		Message: "it is unknown whether the request was carried out; repeat it with the same Idempotency-Key"}
)

// decision is the result of a command that was committed on this node or through the
// leader.
type decision struct {
	state.Outcome
	local bool // this node proposed it
	// taskID is the ID of a task that the leader's answer does not contain.
	taskID task.ID
}

// tooLarge is the error for a command that is too large for a log entry.
func tooLarge(err error) *task.Error {
	return &task.Error{Code: task.CodeTooLarge, Message: err.Error()}
}

// settle commits a command, on this node if it leads, and otherwise through the leader.
// It retries until there is a result, also when the leader changes. Therefore the command
// must be idempotent.
func (s *Server) settle(ctx context.Context, c state.Command) (decision, error) {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	last := error(errNoLeader)
	for {
		elected, seen := s.replica.LeaderChanged(), s.members.Changed()
		d, err := s.try(ctx, c)
		var refusal *task.Error
		switch {
		case err == nil:
			return d, nil
		case errors.Is(err, errNoLeader):
		case errors.As(err, &refusal) && refusal.Code == task.CodeTooLarge:
			return decision{}, refusal
		default:
			last = errUnknown
			s.cfg.Log.Debug("retrying a write with an unknown result", "err", err)
		}
		if s.pause(ctx, leaderRetry, elected, seen) != nil {
			return decision{}, last
		}
	}
}

// try commits a command here, or forwards it once. errNoLeader means that nothing was
// written.
func (s *Server) try(ctx context.Context, c state.Command) (decision, error) {
	if _, leading, _ := s.replica.Leadership(); leading {
		out, err := s.replica.Propose(ctx, c)
		if errors.Is(err, replica.ErrNotLeader) {
			return decision{}, errNoLeader
		}
		if errors.Is(err, replica.ErrTooBig) {
			return decision{}, tooLarge(err)
		}
		return decision{Outcome: out, local: true}, err
	}
	d, err := s.forwards.forward(ctx, c)
	if err != nil {
		return decision{}, err
	}
	return s.withTask(ctx, d)
}

// leaderClient returns a client of the leader's Peers service, or errNoLeader.
func (s *Server) leaderClient() (rpc.PeersClient, error) {
	_, addr := s.leaderAddr()
	if addr == "" {
		return nil, errNoLeader
	}
	conn, err := s.peers.to(addr)
	if err != nil {
		return nil, fmt.Errorf("dial the leader at %s: %w", addr, err)
	}
	return s.peerClient(conn), nil
}

// leaderAddr returns the leader's ID and gRPC address. Raft knows the leader, gossip its
// gRPC address.
func (s *Server) leaderAddr() (id, addr string) {
	id, _ = s.replica.Leader()
	if id == "" {
		return "", ""
	}
	return id, s.known.note(s.members.Snapshot())[id].RPCAddr
}

// knownControls are all control nodes that gossip has shown, by ID, with the latest data.
// Gossip drops a node that does not answer for some seconds, but Raft may still reach it,
// or reach it again later.
type knownControls struct {
	mu   sync.Mutex
	byID map[string]gossip.Member // immutable
}

// note adds the given members and returns all known ones.
func (a *knownControls) note(members []gossip.Member) map[string]gossip.Member {
	a.mu.Lock()
	defer a.mu.Unlock()
	cloned := false
	for _, m := range members {
		if m.Role != "control" || a.byID[m.ID] == m {
			continue
		}
		if !cloned {
			next := make(map[string]gossip.Member, len(a.byID)+1)
			maps.Copy(next, a.byID)
			a.byID, cloned = next, true
		}
		a.byID[m.ID] = m
	}
	return a.byID
}

// forget removes a node that has left for good.
func (a *knownControls) forget(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := maps.Clone(a.byID)
	delete(next, id)
	a.byID = next
}

// addresses returns their gossip addresses.
func (a *knownControls) addresses() []string {
	var addrs []string
	for _, m := range a.note(nil) {
		if m.GossipAddr != "" {
			addrs = append(addrs, m.GossipAddr)
		}
	}
	return addrs
}

// gossipAddresses returns addresses at which gossip should look for members: all known
// control nodes and agents. They help the two sides of a network partition to find each
// other again.
func (s *Server) gossipAddresses() []string {
	addrs := s.known.addresses()
	for n := range s.store.Snapshot().Nodes() {
		if n.GossipAddr != "" && n.Status != task.Left {
			addrs = append(addrs, n.GossipAddr)
		}
	}
	return addrs
}

// remember records gossip's members until ctx ends.
func (s *Server) remember(ctx context.Context) error {
	for {
		changed := s.members.Changed()
		s.forgetRemoved(s.known.note(s.members.Snapshot()))
		s.announced.note(s.members.Snapshot(), time.Now())
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// forgetRemoved removes the nodes that are neither in gossip nor in Raft's configuration.
func (s *Server) forgetRemoved(known map[string]gossip.Member) {
	voters := s.replica.Voters()
	if len(voters) == 0 {
		return
	}
	present := make(map[string]bool)
	for _, v := range voters {
		present[v.ID] = true
	}
	for _, m := range s.members.Snapshot() {
		present[m.ID] = true
	}
	for id := range known {
		if !present[id] {
			s.known.forget(id)
		}
	}
}

// peerServer serves requests of other control nodes. It never forwards them, so that a
// request is forwarded only once.
type peerServer struct {
	rpc.UnimplementedPeersServer
	s *Server
}

// authorize accepts only calls from control nodes of this cluster.
func (p *peerServer) authorize(ctx context.Context) error {
	if err := p.requireControl(ctx); err != nil {
		return err
	}
	return p.s.checkIncarnation(ctx)
}

func (p *peerServer) requireControl(ctx context.Context) error {
	peer, err := p.s.cfg.Peer(ctx)
	if err != nil {
		return err
	}
	if peer.Role != pki.RoleControl {
		return fmt.Errorf("%s %s may not use the service for control nodes", peer.Role, peer.ID)
	}
	return nil
}

// ReadIndex returns an index that includes everything committed before the call.
func (p *peerServer) ReadIndex(ctx context.Context, _ *ecsv1.ReadIndexRequest) (*ecsv1.ReadIndexAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	index, err := p.s.replica.ReadIndex(ctx)
	if err != nil {
		return &ecsv1.ReadIndexAnswer{Refusal: wire.FromError(errNoLeader)}, nil
	}
	return &ecsv1.ReadIndexAnswer{Index: index}, nil
}

// Explain returns why a pending task waits.
func (p *peerServer) Explain(ctx context.Context, req *ecsv1.ExplainRequest) (*ecsv1.ExplainAnswer, error) {
	if err := p.authorize(ctx); err != nil {
		return nil, err
	}
	because, position, err := p.s.explainHere(task.ID(req.GetTask()))
	var refusal *task.Error
	if errors.As(err, &refusal) {
		return &ecsv1.ExplainAnswer{Refusal: wire.FromError(refusal)}, nil
	}
	return &ecsv1.ExplainAnswer{Because: because, Position: int32(position)}, err
}

// connections has one gRPC connection per address.
type connections struct {
	dial func(addr string) (*grpc.ClientConn, error)
	mu   struct {
		sync.Mutex
		open map[string]*grpc.ClientConn
	}
}

func newConnections(dial func(string) (*grpc.ClientConn, error)) *connections {
	c := &connections{dial: dial}
	c.mu.open = make(map[string]*grpc.ClientConn)
	return c
}

// to returns the connection to addr. gRPC establishes it at the first use.
func (c *connections) to(addr string) (*grpc.ClientConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if conn := c.mu.open[addr]; conn != nil {
		return conn, nil
	}
	conn, err := c.dial(addr)
	if err != nil {
		return nil, err
	}
	c.mu.open[addr] = conn
	return conn, nil
}

func (c *connections) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, conn := range c.mu.open {
		_ = conn.Close() // fails only if it is closed already
		delete(c.mu.open, addr)
	}
}
