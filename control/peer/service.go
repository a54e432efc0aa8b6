package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Handlers answer the calls that other packages decide. Service has authorized the caller
// before it calls one. It sends a *task.Error to the caller as a refusal.
type Handlers struct {
	Explain  func(id task.ID) (because string, position int, err error)
	Images   func(node task.NodeID) (*ecsv1.ImagesAnswer, error)
	Tries    func(ids []string) map[string]*ecsv1.DeliveryTries
	Join     func(ctx context.Context, caller string, req *ecsv1.JoinRequest) error
	Leave    func(ctx context.Context, caller string, req *ecsv1.LeaveRequest) (detail string, err error)
	Go       func()
	Upgrade  func(ctx context.Context) error
	Hash     func(ctx context.Context, req *ecsv1.HashRequest) ([]byte, error)
	Compared func(*ecsv1.Comparison)
}

// Service answers the calls of other control nodes. It never forwards them, so that a request
// is forwarded only once.
type Service struct {
	rpc.UnimplementedPeersServer
	raft      *replica.Node
	store     *state.Store
	directory *Directory
	identify  func(context.Context) (pki.Identity, error)
	handlers  Handlers
}

// NewService returns the server's end of c. identify returns who makes a call.
func NewService(c *Client, identify func(context.Context) (pki.Identity, error), h Handlers) *Service {
	return &Service{raft: c.raft, store: c.store, directory: c.directory, identify: identify, handlers: h}
}

// Authorize accepts only calls from control nodes of this cluster.
func (s *Service) Authorize(ctx context.Context) error {
	if _, err := s.callingControl(ctx); err != nil {
		return err
	}
	return s.checkIncarnation(ctx)
}

// callingControl returns the caller's ID, or an error if the caller is not a control node.
func (s *Service) callingControl(ctx context.Context) (string, error) {
	caller, err := s.identify(ctx)
	if err == nil && caller.Role != pki.RoleControl {
		err = fmt.Errorf("%s %s may not use the service for control nodes", caller.Role, caller.ID)
	}
	return caller.ID, err
}

// checkIncarnation refuses calls from a node whose state has another history.
func (s *Service) checkIncarnation(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	first := func(key string) string {
		if all := md.Get(key); len(all) > 0 {
			return all[0]
		}
		return ""
	}
	theirs := state.IncarnationID{Cluster: first(headerCluster), Recovery: first(headerRecovery)}
	if ours := s.raft.IncarnationID(); ours.Foreign(theirs) {
		return status.Errorf(codes.FailedPrecondition, "a control node of cluster %s, recovery %q, called one of cluster %s, recovery %q: "+
			"these are separate clusters (runbook: Lost majority)", theirs.Cluster, theirs.Recovery, ours.Cluster, ours.Recovery)
	}
	return nil
}

// Refusal converts an error that the caller can act on to a refusal for the answer. It returns
// any other error unchanged, so that the call fails.
func Refusal(err error) (*ecsv1.Refusal, error) {
	switch {
	case errors.Is(err, replica.ErrNotLeader):
		err = ErrNoLeader
	case errors.Is(err, replica.ErrUnknown):
		err = errUnknown
	}
	if refusal := wire.RefusalOf(err); refusal != nil {
		return refusal, nil
	}
	return nil, err
}

// Forward commits commands that another control node forwards.
func (s *Service) Forward(ctx context.Context, req *ecsv1.ForwardRequest) (*ecsv1.ForwardAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	if n := len(req.GetCommands()); n > forwardCommands {
		return nil, fmt.Errorf("%d forwarded commands, at most %d are allowed", n, forwardCommands)
	}
	commands := make([]state.Command, len(req.GetCommands()))
	for i, m := range req.GetCommands() {
		var err error
		if commands[i], _, err = state.FromWire(m); err != nil {
			return nil, fmt.Errorf("forwarded command: %w", err)
		}
	}
	// Return before the caller's deadline, so that it gets the results that are known.
	if end, limited := ctx.Deadline(); limited {
		earlier, cancel := context.WithDeadline(ctx, end.Add(-answerEarly))
		defer cancel()
		ctx = earlier
	}
	answer := &ecsv1.ForwardAnswer{Forwarded: make([]*ecsv1.Forwarded, len(commands))}
	for i, result := range s.raft.ProposeAll(ctx, commands) {
		answer.Forwarded[i] = fromProposed(commands[i], result)
	}
	return answer, nil
}

// fromProposed converts the result of a command to a message.
func fromProposed(cmd state.Command, result replica.Proposed) *ecsv1.Forwarded {
	switch {
	case result.Err == nil:
	case errors.Is(result.Err, replica.ErrNotLeader):
		return &ecsv1.Forwarded{Refusal: wire.FromError(ErrNoLeader)}
	case errors.Is(result.Err, replica.ErrTooBig):
		return &ecsv1.Forwarded{Refusal: wire.FromError(tooLarge(result.Err))}
	default:
		return &ecsv1.Forwarded{Refusal: wire.FromError(errUnknown)}
	}
	m := &ecsv1.Forwarded{Index: result.Index, Existed: result.Existed, Committed: int64(result.Committed)}
	if t := result.Task; t != nil {
		if _, ok := cmd.(state.Submit); ok && !result.Existed {
			made := *t
			made.Spec = task.Spec{} // the caller has it
			m.Made = wire.FromTask(&made)
		} else {
			m.Task = string(t.ID)
		}
	}
	if result.Node != nil {
		m.Node = wire.FromNode(result.Node)
	}
	if refusal, ok := errors.AsType[*task.Error](result.Outcome.Err); ok {
		m.Refusal = wire.FromError(refusal)
	}
	return m
}

// ReadIndex returns an index that includes everything committed before the call.
func (s *Service) ReadIndex(ctx context.Context, _ *ecsv1.ReadIndexRequest) (*ecsv1.ReadIndexAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	index, err := s.raft.ReadIndex(ctx)
	if err != nil {
		return &ecsv1.ReadIndexAnswer{Refusal: wire.FromError(ErrNoLeader)}, nil
	}
	return &ecsv1.ReadIndexAnswer{Index: index}, nil
}

// Explain returns why a pending task waits.
func (s *Service) Explain(ctx context.Context, req *ecsv1.ExplainRequest) (*ecsv1.ExplainAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	because, position, err := s.handlers.Explain(task.ID(req.GetTask()))
	refusal, err := Refusal(err)
	return &ecsv1.ExplainAnswer{Because: because, Position: int32(position), Refusal: refusal}, err
}

// Images returns which images the agents have reported.
func (s *Service) Images(ctx context.Context, req *ecsv1.ImagesRequest) (*ecsv1.ImagesAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	answer, err := s.handlers.Images(task.NodeID(req.GetNode()))
	if refusal := wire.RefusalOf(err); refusal != nil {
		return &ecsv1.ImagesAnswer{Refusal: refusal}, nil
	}
	return answer, err
}

// Tries returns which calls of webhooks have failed.
func (s *Service) Tries(ctx context.Context, req *ecsv1.TriesRequest) (*ecsv1.TriesAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	return &ecsv1.TriesAnswer{Tries: s.handlers.Tries(req.GetOf())}, nil
}

// Join adds the calling control node to Raft's configuration, without a vote. It does not check
// the caller's incarnation, so that a node of another cluster gets a refusal that says what to do.
func (s *Service) Join(ctx context.Context, req *ecsv1.JoinRequest) (*ecsv1.JoinAnswer, error) {
	caller, err := s.callingControl(ctx)
	if err != nil {
		return nil, err
	}
	refusal, err := Refusal(s.handlers.Join(ctx, caller, req))
	ours := s.raft.IncarnationID()
	answer := &ecsv1.JoinAnswer{Cluster: ours.Cluster, Recovery: ours.Recovery, Refusal: refusal}
	if refusal != nil {
		_, answer.LeaderAddr = s.directory.Leader()
	}
	return answer, err
}

// Leave serves a control node that leaves, and one that forwards an operator's request to
// make a node leave.
func (s *Service) Leave(ctx context.Context, req *ecsv1.LeaveRequest) (*ecsv1.LeaveAnswer, error) {
	caller, err := s.callingControl(ctx)
	if err = cmp.Or(err, s.checkIncarnation(ctx)); err != nil {
		return nil, err
	}
	detail, err := s.handlers.Leave(ctx, caller, req)
	refusal, err := Refusal(err)
	return &ecsv1.LeaveAnswer{Detail: detail, Refusal: refusal}, err
}

// Go makes this node leave. The leader calls it at an operator's request.
func (s *Service) Go(ctx context.Context, _ *ecsv1.GoRequest) (*ecsv1.GoAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	s.handlers.Go()
	return &ecsv1.GoAnswer{}, nil
}

// Hash returns the hash of this node's state at a mark in the log.
func (s *Service) Hash(ctx context.Context, req *ecsv1.HashRequest) (*ecsv1.HashAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	hash, err := s.handlers.Hash(ctx, req)
	return &ecsv1.HashAnswer{Hash: hash}, err
}

// Compared tells this node how the hashes compared.
func (s *Service) Compared(ctx context.Context, found *ecsv1.Comparison) (*ecsv1.ComparedAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	s.handlers.Compared(found)
	return &ecsv1.ComparedAnswer{}, nil
}

// Upgrade switches the cluster to the newest log version that all control nodes support.
func (s *Service) Upgrade(ctx context.Context, _ *ecsv1.UpgradeRequest) (*ecsv1.UpgradeAnswer, error) {
	if err := s.Authorize(ctx); err != nil {
		return nil, err
	}
	refusal, err := Refusal(s.handlers.Upgrade(ctx))
	return &ecsv1.UpgradeAnswer{Rules: s.store.Snapshot().LogVersion(), Refusal: refusal}, err
}
