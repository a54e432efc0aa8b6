package control

import (
	"context"
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

// maxPlaced limits the tasks of one Place command; the state machine allows 1,000.
const maxPlaced = 500

// After a search in vain, the scheduler does not search again for searchPause times as long only
// because more tasks wait. With 100,000 tasks of a thousand keys a search of all of them takes
// milliseconds, and each new task may cause one.
const searchPause = 9

// schedule places pending tasks while this node leads. It places all of them in one
// command. The next batch collects while that is being committed, so that no task has to
// wait for a timer.
func (s *Server) schedule(ctx context.Context) error {
	p := newPlacer(s)
	s.placing.Store(p)
	defer s.placing.Store(nil)
	for {
		sn := s.store.Snapshot()
		pending, nodes, keys := sn.WatchPending(), sn.WatchNodes(), sn.WatchKeys()
		var hints <-chan struct{}
		var free, again <-chan time.Time
		if sn.Counts().Pending == 0 {
			nodes, keys = nil, nil // changes of nodes and ceilings do not matter
		} else {
			chosen := time.Now()
			found := p.pending(maxPlaced)
			if len(found.lost) > 0 {
				if err := s.command(ctx, state.Expire{Tasks: found.lost, Held: true}, "end tasks that may have run before the recovery"); err != nil {
					return err
				}
			}
			if len(found.decisions) > 0 {
				if err := s.place(ctx, p, found.sn, found.decisions, chosen); err != nil {
					return err
				}
			}
			if len(found.lost)+len(found.decisions) > 0 {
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

// awaitAny returns when one of the last four channels is ready, or the first two both are. If
// again is nil, pending is enough. The error is that of ctx.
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

func (s *Server) place(ctx context.Context, p *placer, sn *state.Snapshot, decisions []state.Decision, chosen time.Time) error {
	for i := range decisions {
		d := &decisions[i]
		if t := sn.Task(d.Task); t != nil {
			d.Queued = max(0, chosen.Sub(state.QueuedSince(t))) // without the time of earlier attempts
		}
	}
	attemptIDs := attemptIDsOf(decisions)
	s.sessions.Chosen(attemptIDs, chosen)
	out, err := s.replica.Propose(ctx, state.Place{Decisions: decisions})
	p.settle(decisions, 0)
	if err != nil {
		return fmt.Errorf("place %d tasks: %w", len(decisions), err)
	}
	s.sessions.Committed(attemptIDs, time.Now())
	if len(out.Placed) < len(decisions) {
		s.sessions.Dropped(refusedAttemptIDs(attemptIDs, out.Placed))
	}
	s.cfg.Metrics.IncrCounter([]string{"scheduler", "placed"}, float32(len(out.Placed)))
	return nil
}

func refusedAttemptIDs(attemptIDs []task.AttemptID, placed []task.ID) []task.AttemptID {
	accepted := make(map[task.ID]bool, len(placed))
	for _, id := range placed {
		accepted[id] = true
	}
	var refused []task.AttemptID
	for _, tok := range attemptIDs {
		if !accepted[tok.Task] {
			refused = append(refused, tok)
		}
	}
	return refused
}
