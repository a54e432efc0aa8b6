// Package move has the sandboxes of a leaving node moved to other nodes. The agent only asks for that: a control
// node fetches the files (package save), records the move, and then has the attempt stopped.
package move

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/shares"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/text"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// perOwner is how many sandboxes of one owner are moved at once. The node would not save more. No
	// owner waits for another one here.
	perOwner = 4
	// giveUpWithin is how long the leader has to record why sandboxes were given up.
	giveUpWithin = 2 * time.Second
)

var (
	errNoLeader = errors.New("its agent cannot reach the leader")
	errTooOld   = errors.New("the control nodes are too old to move sandboxes")
	errStarting = errors.New("it was still starting when its agent had to end")
)

// Sandbox is the attempt of an idle task.
type Sandbox struct {
	ID      task.AttemptID
	Owner   string
	Settled <-chan struct{} // closed when it runs, or never will
	Log     *slog.Logger
}

// Result says what has become of a sandbox.
type Result struct {
	Task    task.ID
	Owner   string
	Failure string // why it was not saved, without control characters; empty: it was
}

// Mover moves sandboxes. Its methods are safe for concurrent use.
type Mover struct {
	// Leader returns the address of the leader, or "" without a session, and how long ago a leader was last heard.
	// Any control node could serve the calls, but only of this one the agent knows that it works.
	Leader func() (addr string, silent time.Duration)
	// Dial makes a connection. Each call has its own, so that it does not depend on the session's.
	Dial func(ctx context.Context, addr string) (*grpc.ClientConn, error)

	mu      sync.Mutex
	results []Result
}

// Results returns the results so far, the oldest first. A sandbox that has ended for another reason has none.
func (m *Mover) Results() []Result {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.results)
}

// Move returns when each sandbox is saved or given up. It gives one up if its move has been failing for longer than
// patience, and when ctx ends, whose cause is then the reason. That takes up to giveUpWithin more.
func (m *Mover) Move(ctx context.Context, all []Sandbox, patience time.Duration) {
	var moving, timing sync.WaitGroup
	defer timing.Wait()
	overtime, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	timing.Go(func() {
		if wait.Signal(overtime, ctx.Done()) == nil && wait.Sleep(overtime, giveUpWithin) == nil {
			end()
		}
	})
	turns := shares.NewTurns(perOwner)
	for _, s := range all {
		r := &request{Sandbox: s, mover: m, turns: turns}
		moving.Go(func() {
			err := r.repeat(ctx, patience)
			if !isSettled(err) {
				err = r.giveUp(overtime, err)
			}
			m.note(s, err)
		})
	}
	moving.Wait()
}

// isSettled reports whether the result of a call means that nothing is left to save.
func isSettled(err error) bool { return err == nil || status.Code(err) == codes.NotFound }

func (m *Mover) note(s Sandbox, err error) {
	result := Result{Task: s.ID.Task, Owner: s.Owner}
	switch {
	case err == nil:
		s.Log.Info("sandbox saved for a move")
	case isSettled(err):
		return
	default:
		result.Failure = reason(err)
		s.Log.Warn("sandbox cannot be saved", "why", result.Failure)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.results = append(m.results, result)
}

// reason returns the text of an error for an operator's terminal. It may contain the names of a sandbox's files.
func reason(err error) string { return text.Line(status.Convert(err).Message(), text.AllAs("?")) }

// request is the move of one sandbox.
type request struct {
	Sandbox
	mover *Mover
	turns *shares.Turns // limits the calls of each owner
}

// repeat asks for the move until there is a final answer, or no hope of one.
func (r *request) repeat(ctx context.Context, patience time.Duration) error {
	if wait.Signal(ctx, r.Settled) != nil && !wait.IsClosed(r.Settled) {
		return errStarting
	}
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: time.Second}
	var failingSince time.Time
	for {
		err := r.call(ctx, "")
		_, silent := r.mover.Leader()
		switch code := status.Code(err); {
		case isSettled(err), code == codes.FailedPrecondition, code == codes.PermissionDenied:
			return err
		case code == codes.Unimplemented:
			return errTooOld
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case silent > patience: // as when the control nodes were shut down before the agents
			return errNoLeader
		case code == codes.ResourceExhausted: // other saves are in the way, and will end
			failingSince = time.Time{}
		case failingSince.IsZero():
			failingSince = time.Now()
		case time.Since(failingSince) > patience:
			return err
		}
		if pauses.Wait(ctx) != nil {
			return err
		}
	}
}

// giveUp has the reason recorded for the owner, and returns it, unless a call whose answer was lost has succeeded.
func (r *request) giveUp(ctx context.Context, why error) error {
	if err := r.call(ctx, reason(why)); isSettled(err) {
		return err
	}
	return why
}

func (r *request) call(ctx context.Context, givenUp string) error {
	leave, err := r.turns.Await(ctx, r.Owner)
	if err != nil {
		return err
	}
	defer leave()
	addr, _ := r.mover.Leader()
	if addr == "" {
		return errNoLeader
	}
	conn, err := r.mover.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = rpc.NewMovesClient(conn).Move(ctx, &ecsv1.MoveRequest{Token: wire.FromAttemptID(r.ID), GivenUp: givenUp})
	return err
}
