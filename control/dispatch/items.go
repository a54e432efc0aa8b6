package dispatch

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/state"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// Batches is the part of batch.Service that the attempts of items need.
type Batches interface {
	AwaitTurn(ctx context.Context, item *task.Task) (given bool, err error)
	PinImage(ctx context.Context, batch task.ID, proposed task.ImagePin) (task.ImagePin, error)
	SendsFile(b *state.Batch, path string) bool
	Variables(sn *state.Snapshot, b *state.Batch, item task.ID) ([]string, error)
}

// AwaitTurn answers an agent when the rate of a batch lets the program of one of its attempts start. If that will not
// be soon, it stops the attempt instead, so that the node is free for other work.
func (s *Server) AwaitTurn(ctx context.Context, m *ecsv1.TurnRequest) (*ecsv1.TurnAnswer, error) {
	err := s.serveItem(ctx, m.GetToken(), func(ctx context.Context, lead *leadership, item *task.Task) error {
		// An agent repeats its call in each new session. Only the session of this call may get the stop, because a
		// later call may have been given a turn.
		agent := lead.sessionOf(item.Live().Node)
		if agent == nil {
			return status.Error(codes.Unavailable, "the agent has no session with this node")
		}
		given, err := s.cfg.Batches.AwaitTurn(ctx, item)
		if given || err != nil {
			return err
		}
		return s.returnItem(ctx, agent, m.GetToken())
	})
	return &ecsv1.TurnAnswer{}, err
}

// returnItem stops an attempt that waits for its turn. The agent's report then returns the item to its batch.
func (s *Server) returnItem(ctx context.Context, agent *session, token *ecsv1.Token) error {
	if err := agent.send(ctx, stopToReturn(token)); err != nil {
		return err
	}
	// The agent ends its call when it has the stop. After an earlier answer it would ask again, and a turn could then
	// overtake the stop.
	<-ctx.Done()
	return ctx.Err()
}

// recalls has the attempts of whose recall an agent has been told.
type recalls map[task.AttemptID]bool

// next returns the message that tells an agent that an item is recalled, or nil if none is due. Only the agent knows
// whether it can still prevent the start. An older one would also end a running program, so its items give their node
// back only when they ask for their turns.
func (r recalls) next(t *task.Task, attempt task.AttemptID, agentLogVersion uint32) *ecsv1.ControlMessage {
	if !state.IsRecalled(t) || r[attempt] || agentLogVersion < state.LogVersionReturnedItems {
		return nil
	}
	r[attempt] = true
	return stopToReturn(wire.FromAttemptID(attempt))
}

func stopToReturn(token *ecsv1.Token) *ecsv1.ControlMessage {
	stop := &ecsv1.StopAttempt{Token: token, Outcome: string(task.Cancelled), Reason: task.ReturnedReason}
	return &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Stop{Stop: stop}}
}

// ProposeImage tells an agent which image the batch of one of its attempts runs. That is the first one that was proposed.
func (s *Server) ProposeImage(ctx context.Context, m *ecsv1.ImageProposal) (*ecsv1.ImagePin, error) {
	var pin task.ImagePin
	err := s.serveItem(ctx, m.GetToken(), func(ctx context.Context, _ *leadership, item *task.Task) (err error) {
		pin, err = s.cfg.Batches.PinImage(ctx, item.Batch, wire.ToImagePin(m.GetPin()))
		return err
	})
	return wire.FromImagePin(pin), err
}

// serveItem calls serve if this node leads, and if the caller is the agent of the attempt. The context of serve ends
// with the leader's term.
func (s *Server) serveItem(
	ctx context.Context, token *ecsv1.Token, serve func(context.Context, *leadership, *task.Task) error,
) error {
	peer, err := s.cfg.Peer(ctx)
	sn, attempt := s.cfg.Snapshot(), wire.ToAttemptID(token)
	item := sn.Task(attempt.Task)
	if err != nil || peer.Role != pki.RoleAgent || !live(sn, attempt) || string(item.Live().Node) != peer.ID {
		return status.Error(codes.PermissionDenied, "only the agent of a live attempt may ask about its batch")
	}
	t := s.acquire()
	if t == nil {
		return status.Error(codes.Unavailable, "this node does not lead")
	}
	defer t.active.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	return serve(ctx, t, item)
}

// withImagePin tells the agent which image an item of b must run, or asks the agent to propose one.
func (s *session) withImagePin(sn *state.Snapshot, b *state.Batch, spec *task.Spec, a *ecsv1.Assignment) {
	switch {
	case s.logVersion >= state.LogVersionImagePins:
		a.ImagePin = wire.FromImagePin(b.Image)
		a.ProposeImage = state.ImageDigestOf(b) == "" && sn.LogVersion() >= state.LogVersionImagePins
	case b.Image.Digest != "" && b.Image.LocalID == "":
		// An older agent knows no pins, but it can run a registry's image by its digest.
		spec.Image += "@" + b.Image.Digest
	}
}

// withVariables returns env with those of the variables whose names the task does not use itself.
func withVariables(env []string, secrets *task.Secrets, variables []string) []string {
	return slices.Concat(env, slices.DeleteFunc(variables, func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		sameName := func(own string) bool { return own == name || strings.HasPrefix(own, name+"=") }
		return slices.ContainsFunc(env, sameName) || secrets != nil && slices.ContainsFunc(secrets.Env, sameName)
	}))
}
