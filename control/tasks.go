package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/place"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
)

// syncWithin is how long a read waits until this node is up to date.
const syncWithin = 5 * time.Second

// Submit commits a task. The task already has its ID, so that a repeated proposal does
// not create a second task.
func (s *Server) Submit(ctx context.Context, t *task.Task, quota int) (*task.Task, bool, error) {
	if err := checkOptions(&t.Spec, s.store.Snapshot().LogVersion()); err != nil {
		return nil, false, err
	}
	if known, err := s.possible(ctx, t); known != nil || err != nil {
		return known, known != nil, err
	}
	defer s.intake.backlog.leave(s.intake.backlog.enter(time.Now()))
	d, err := s.settle(ctx, state.Submit{Task: t, Quota: quota})
	if err != nil {
		return nil, false, fmt.Errorf("submit task %s: %w", t.ID, err)
	}
	if d.Err != nil {
		return nil, false, d.Err
	}
	// If our own proposal was repeated, the task exists, but is new to the caller.
	existed := d.Existed && d.Task.ID != t.ID
	s.cfg.Log.Debug("task accepted", "task", d.Task.ID, "cid", t.CID, "owner", t.Owner, "existed", existed)
	return d.Task, existed, nil
}

// possible refuses a task that no node could ever run. If such a task repeats a request that was
// accepted earlier, it returns the task of that request. Before it does either, it makes sure that
// this node's state is up to date.
func (s *Server) possible(ctx context.Context, t *task.Task) (known *task.Task, err error) {
	if ok, _ := place.Possible(s.store.Snapshot(), t); ok {
		return nil, nil
	}
	if err := s.Sync(ctx); err != nil {
		return nil, fmt.Errorf("look for a node that can run task %s: %w", t.ID, err)
	}
	sn := s.store.Snapshot()
	if known, err := sn.Repeated(t); known != nil || err != nil {
		return known, err
	}
	if ok, because := place.Possible(sn, t); !ok {
		return nil, &task.Error{Code: task.CodeUnschedulable, Message: because}
	}
	return nil, nil
}

// Stop requests that a task ends. An empty owner means an operator. While older rules are in
// use, the task's own grace applies.
func (s *Server) Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error) {
	d, err := s.settle(ctx, state.Stop{Task: id, Outcome: outcome, Reason: reason, Owner: owner, Grace: grace})
	if err != nil {
		return nil, fmt.Errorf("stop task %s: %w", id, err)
	}
	if d.Err != nil {
		return nil, d.Err
	}
	s.cfg.Log.Info("task stop requested", "task", id, "outcome", outcome)
	return d.Task, s.applied(ctx, d)
}

// Drain sets whether a node accepts new tasks.
func (s *Server) Drain(ctx context.Context, node task.NodeID, drain bool) (*task.Node, error) {
	d, err := s.settle(ctx, state.SetNode{Node: node, Drain: &drain})
	if err != nil {
		return nil, fmt.Errorf("set drain of node %s: %w", node, err)
	}
	if d.Err != nil {
		return nil, d.Err
	}
	if err := s.applied(ctx, d); err != nil || d.local {
		return d.Node, err
	}
	// The leader's answer does not say what runs there.
	if n := s.store.Snapshot().Node(node); n != nil {
		return n, nil
	}
	return d.Node, nil
}

// applied waits until this node has applied a decision.
func (s *Server) applied(ctx context.Context, d decision) error {
	if d.local {
		return nil
	}
	return s.CatchUp(ctx, d.Index)
}

// CatchUp waits until this node has applied the log up to index.
func (s *Server) CatchUp(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, syncWithin)
	defer cancel()
	return s.replica.WaitApplied(ctx, index)
}

// Snapshot returns this node's current replicated state.
func (s *Server) Snapshot() *state.Snapshot { return s.store.Snapshot() }

// Sync waits until this node has applied everything that was committed before the call.
func (s *Server) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, syncWithin)
	defer cancel()
	index, err := s.readIndexOfSomeLeader(ctx)
	if err != nil {
		return err
	}
	if err := s.replica.WaitApplied(ctx, index); err != nil {
		return fmt.Errorf("catch up to index %d: %w", index, err)
	}
	return nil
}

// CaughtUp reports whether this node has been up to date at least once since it started.
// Before that its state may be old or empty.
func (s *Server) CaughtUp() bool {
	select {
	case <-s.caught:
		return true
	default:
		return false
	}
}

// catchUp waits until this node is up to date for the first time, or ctx ends.
func (s *Server) catchUp(ctx context.Context) error {
	select {
	case <-s.replica.Ready():
	case <-ctx.Done():
		return ctx.Err()
	}
	for {
		elected := s.replica.LeaderChanged()
		if s.Sync(ctx) == nil {
			close(s.caught)
			if err := s.settleFirstKey(); err != nil {
				s.cfg.Log.Error("can't handle the stored first admin key", "err", err)
			}
			return nil
		}
		if err := s.pause(ctx, leaderRetry, elected); err != nil {
			return err
		}
	}
}

// readIndexOfSomeLeader retries until a leader answers or ctx ends, so that reads, like
// writes, succeed after an election.
func (s *Server) readIndexOfSomeLeader(ctx context.Context) (uint64, error) {
	for {
		elected := s.replica.LeaderChanged()
		index, err := s.readIndex(ctx)
		if err == nil {
			return index, nil
		}
		if waited := s.pause(ctx, leaderRetry, elected); waited != nil {
			return 0, err
		}
	}
}

func (s *Server) readIndex(ctx context.Context) (uint64, error) {
	if _, leading, _ := s.replica.Leadership(); leading {
		return s.replica.ReadIndex(ctx)
	}
	leader, _ := s.replica.Leader()
	client, err := s.leaderClient()
	if err != nil {
		return 0, err
	}
	ctx, stop := s.withLeader(ctx, leader)
	defer stop()
	answer, err := client.ReadIndex(ctx, &ecsv1.ReadIndexRequest{})
	if err != nil {
		return 0, fmt.Errorf("ask the leader for its commit index: %w", err)
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return 0, refusal
	}
	return answer.GetIndex(), nil
}

// Explain returns why a pending task waits. Only the leader knows which nodes are
// connected, so other nodes ask it.
func (s *Server) Explain(ctx context.Context, id task.ID) (string, int, error) {
	if _, leading, _ := s.replica.Leadership(); leading {
		return s.explainHere(id)
	}
	client, err := s.leaderClient()
	if err != nil {
		return "", 0, err
	}
	answer, err := client.Explain(ctx, &ecsv1.ExplainRequest{Task: string(id)})
	if err != nil {
		return "", 0, fmt.Errorf("ask the leader why task %s waits: %w", id, err)
	}
	if refusal := wire.ToError(answer.GetRefusal()); refusal != nil {
		return "", 0, refusal
	}
	return answer.GetBecause(), int(answer.GetPosition()), nil
}

func (s *Server) explainHere(id task.ID) (string, int, error) {
	if _, leading, _ := s.replica.Leadership(); !leading {
		return "", 0, errNoLeader
	}
	sn := s.store.Snapshot()
	hints := s.sessions.Hints()
	because, position := place.Explain(sn, placeHints(sn, hints), id)
	if p := s.placing.Load(); p != nil {
		if held := p.explainHold(sn, id); held != "" {
			because = held
		}
	}
	return because, position, nil
}

// openSecrets decrypts the secrets of a task.
func (s *Server) openSecrets(id task.ID, sealed []byte) (task.Secrets, error) {
	plain, err := s.cfg.Seal.Open(sealed, []byte(id))
	if err != nil {
		return task.Secrets{}, err
	}
	var m ecsv1.Secrets
	if err := proto.Unmarshal(plain, &m); err != nil {
		return task.Secrets{}, errors.New("the decrypted secrets have an unexpected format")
	}
	return *wire.ToSecrets(&m), nil
}
