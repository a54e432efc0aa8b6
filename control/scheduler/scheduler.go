// Package scheduler has the leader's loops for tasks. It assigns tasks to agents, ends tasks at
// their deadlines, retries them after a backoff, and removes finished ones. It also reports which
// images and warm containers the agents have. Package place chooses the agent; this package
// supplies the inputs and commits the choice.
package scheduler

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/dispatch"
	"ecs/control/peer"
	"ecs/control/place"
	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// maxPlaced limits the tasks of one Place command; the state machine allows 1,000.
const maxPlaced = 500

// searchPause limits the time that the scheduler spends on searches that place nothing. After such
// a search, it ignores newly submitted tasks for searchPause times as long as the search took. With
// 100,000 waiting tasks of a thousand keys, one search takes milliseconds.
const searchPause = 9

// Sessions are the leader's sessions with agents; see dispatch.Server.
type Sessions interface {
	Hints() dispatch.Hints
	Chosen(attempts []task.AttemptID, at time.Time)
	Committed(attempts []task.AttemptID, at time.Time)
	Dropped(attempts []task.AttemptID)
}

// leaderState is the replicated state as its leader sees it; see peer.Client.
type leaderState interface {
	Snapshot() *state.Snapshot
	Propose(ctx context.Context, cmd state.Command, what string) (state.Outcome, error)
}

// Scheduler assigns tasks to agents and enforces their deadlines. The leader runs Schedule and
// Reap. The methods that answer callers work on every node.
type Scheduler struct {
	peers    *peer.Client
	state    leaderState // peers, as far as Reap uses it
	sessions Sessions
	failures *failedstart.Memory
	log      *slog.Logger
	metrics  *metrics.Metrics
	placing  atomic.Pointer[placer] // nil unless Schedule runs
}

// New returns a Scheduler. failures is the memory in which the sessions record failed starts.
func New(peers *peer.Client, sessions Sessions, failures *failedstart.Memory, log *slog.Logger,
	m *metrics.Metrics) *Scheduler {
	return &Scheduler{peers: peers, state: peers, sessions: sessions, failures: failures, log: log, metrics: m}
}

// Schedule places pending tasks until ctx ends. It places all of them in one
// command. The next batch collects while that is being committed, so that no task has to
// wait for a timer.
func (s *Scheduler) Schedule(ctx context.Context) error {
	s.failures.Restore(s.peers.Snapshot().Unfinished(), time.Now())
	p := newPlacer(s.peers.Snapshot, s.sessions.Hints, s.failures)
	s.placing.Store(p)
	defer s.placing.Store(nil)
	for {
		sn := s.peers.Snapshot()
		pending, nodes, keys := sn.WatchPending(), sn.WatchNodes(), sn.WatchKeys()
		var hints <-chan struct{}
		var free, again <-chan time.Time
		if sn.Counts().Pending == 0 {
			nodes, keys = nil, nil // changes of nodes and ceilings do not matter
		} else {
			chosen := time.Now()
			found := p.pending(maxPlaced)
			if len(found.lost) > 0 {
				if _, err := s.peers.Propose(ctx, state.Expire{Tasks: found.lost, Held: true}, "end tasks that may have run before the recovery"); err != nil {
					return err
				}
			}
			if len(found.decisions) > 0 {
				if err := s.commit(ctx, p, found.sn, found.decisions, chosen); err != nil {
					return err
				}
			}
			for _, cmd := range found.ends {
				if _, err := s.peers.Propose(ctx, cmd, "end tasks whose image has not come"); err != nil {
					return err
				}
			}
			if len(found.lost)+len(found.decisions)+len(found.ends) > 0 {
				continue
			}
			hints, again = found.changed, time.After(searchPause*time.Since(chosen))
			if !found.nextRelease.IsZero() {
				free = time.After(time.Until(found.nextRelease))
			}
		}
		// A node that becomes silent closes no channel, but it also frees no resources.
		if err := awaitAny(ctx, pending, again, nodes, keys, hints, free); err != nil {
			return err
		}
	}
}

// awaitAny returns when one of nodes, keys, hints and free is ready, or when pending and again
// both are. If again is nil, pending is enough. The error is that of ctx.
func awaitAny(ctx context.Context, pending <-chan struct{}, again <-chan time.Time, nodes, keys, hints <-chan struct{}, free <-chan time.Time) error {
	for pending != nil || again != nil {
		select {
		case <-pending:
			pending = nil
		case <-again:
			again = nil
		case <-nodes:
			return nil
		case <-keys:
			return nil
		case <-hints:
			return nil
		case <-free:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// commit proposes the decisions that the placer made at the time chosen.
func (s *Scheduler) commit(ctx context.Context, p *placer, sn *state.Snapshot, decisions []state.Decision, chosen time.Time) error {
	for i := range decisions {
		d := &decisions[i]
		if t := sn.Task(d.Task); t != nil {
			d.Queued = max(0, chosen.Sub(state.QueuedSince(t))) // without the time of earlier attempts
		}
	}
	attempts := attemptIDsOf(decisions)
	s.sessions.Chosen(attempts, chosen)
	out, err := s.peers.Propose(ctx, state.Place{Decisions: decisions}, fmt.Sprintf("place %d tasks", len(decisions)))
	p.settle(decisions, 0)
	if err == nil {
		s.record(attempts, out.Placed)
	}
	return err
}

// Compose places the submitted tasks of a log entry that is about to be proposed; see
// replica.Config. It leaves them unplaced if an earlier task that still waits may fit on a node.
func (s *Scheduler) Compose(batch []state.Command) (settled func([]state.Outcome)) {
	p := s.placing.Load()
	if p == nil {
		return func([]state.Outcome) {}
	}
	chosen := time.Now()
	placed, waiting := p.submissions(batch)
	if len(placed) == 0 && waiting == 0 {
		return func([]state.Outcome) {}
	}
	attempts := attemptIDsOf(placed)
	s.sessions.Chosen(attempts, chosen)
	return func(outcomes []state.Outcome) {
		p.settle(placed, waiting)
		accepted := make([]task.ID, 0, len(placed))
		for _, out := range outcomes {
			if out.Task != nil && !out.Existed && out.Task.State == task.Assigned {
				accepted = append(accepted, out.Task.ID)
			}
		}
		s.record(attempts, accepted)
	}
}

// record tells the sessions which of the proposed attempts the state has accepted.
func (s *Scheduler) record(attempts []task.AttemptID, accepted []task.ID) {
	s.sessions.Committed(attempts, time.Now())
	if len(accepted) < len(attempts) {
		placed := make(map[task.ID]bool, len(accepted))
		for _, id := range accepted {
			placed[id] = true
		}
		s.sessions.Dropped(slices.DeleteFunc(attempts, func(a task.AttemptID) bool { return placed[a.Task] }))
	}
	s.metrics.IncrCounter([]string{"scheduler", "placed"}, float32(len(accepted)))
}

func attemptIDsOf(decisions []state.Decision) []task.AttemptID {
	attemptIDs := make([]task.AttemptID, len(decisions))
	for i, d := range decisions {
		attemptIDs[i] = task.AttemptID{Task: d.Task, Attempt: d.Attempt, Epoch: d.Epoch}
	}
	return attemptIDs
}

// Explain returns why a pending task waits, and its position in the queue. Only the leader knows
// which nodes are connected, so other nodes ask it.
func (s *Scheduler) Explain(ctx context.Context, id task.ID) (string, int, error) {
	if s.peers.Leads() {
		return s.ExplainAsLeader(id)
	}
	answer, err := peer.AskLeader(ctx, s.peers, rpc.PeersClient.Explain, &ecsv1.ExplainRequest{Task: string(id)}, "ask the leader why task "+string(id)+" waits")
	return answer.GetBecause(), int(answer.GetPosition()), err
}

// ExplainAsLeader is Explain, but fails with peer.ErrNoLeader instead of asking another node.
func (s *Scheduler) ExplainAsLeader(id task.ID) (string, int, error) {
	if !s.peers.Leads() {
		return "", 0, peer.ErrNoLeader
	}
	sn := s.peers.Snapshot()
	because, position := place.Explain(sn, placeHints(sn, s.sessions.Hints(), s.failures), id)
	if p := s.placing.Load(); p != nil {
		if held := p.explainHold(sn, id); held != "" {
			because = held
		}
	}
	return because, position, nil
}
