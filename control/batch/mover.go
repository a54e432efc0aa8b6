package batch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// A bundle is complete when it has bundleEntries entries, or records with a state.Size of bundleBytes. One
	// log entry deletes all of these records, and delays other commands meanwhile.
	bundleEntries = 2048
	bundleBytes   = 8 << 20
	// leastBundle is how many results of a running batch are worth a bundle. It limits the bundles that the state lists.
	leastBundle = 64
	// recentRecords is how many records stay in the state of a batch that is too large for it anyway. They serve the
	// clients that follow the batch. More would only slow down garbage collections and snapshots.
	recentRecords = 4 * bundleEntries
	// moveEvery is the pause after the mover has found nothing to do.
	moveEvery = 100 * time.Millisecond
	// copiedWithin is how long the mover waits for a result that is only on an agent, while the store works. If its
	// owner then has no room for more, the later records move without this one. It stays in the state, where
	// objects.Copier finds it when the agent is back.
	copiedWithin = 10 * time.Minute
)

// mover moves the records of finished items to the object store when the state has too many.
type mover struct {
	*Service
	awaited map[task.ID]awaitedCopy // by batch
}

// awaitedCopy is the item that holds up the next bundle, because its result is still on an agent.
type awaitedCopy struct {
	item  task.ID
	first int // the index in Ends at which that bundle begins
	since time.Time
	ended int // how many items had ended by then
}

// Move moves results to the object store until ctx ends. Only the leader runs it.
func (s *Service) Move(ctx context.Context) error {
	m := &mover{Service: s, awaited: make(map[task.ID]awaitedCopy)}
	for ctx.Err() == nil { // which is also the error of the waits
		sn := s.log.Snapshot()
		moved, err := m.moveOne(ctx, sn)
		if err != nil {
			return err
		}
		if !moved {
			_ = wait.Sleep(ctx, moveEvery)
			_ = wait.Either(ctx, lookEvery, sn.WatchBatches(), nil)
		}
	}
	return ctx.Err()
}

// moveOne moves a bundle of the batch with the most records, or of the next one if that is not possible.
func (m *mover) moveOne(ctx context.Context, sn *state.Snapshot) (moved bool, err error) {
	c := m.crowding(sn)
	if c.all <= min(c.moveAbove, recentRecords) || c.storeFails {
		clear(m.awaited)
		return false, nil
	}
	maps.DeleteFunc(m.awaited, func(id task.ID, _ awaitedCopy) bool { return sn.Batch(id) == nil })
	moving := slices.DeleteFunc(slices.Collect(sn.Batches()), func(b *state.Batch) bool { return !c.moves(b) })
	slices.SortStableFunc(moving, func(a, b *state.Batch) int {
		return cmp.Compare(b.Records.Movable().Weight(), a.Records.Movable().Weight())
	})
	for _, b := range moving {
		first, records := m.next(sn, b, c.full(b))
		if len(records) == 0 {
			continue
		}
		cmd, err := m.write(ctx, b, first, records)
		if err == nil {
			_, err = m.log.Propose(ctx, cmd, "record that the object store has results of a batch")
			return true, err
		}
		if ctx.Err() != nil {
			break
		}
		m.logger.Warn("could not move results to the object store, retrying", "batch", b.ID(), "owner", b.Template.Owner, "err", err)
		if m.keeping.Problem() != nil {
			break
		}
	}
	return false, nil
}

// moves reports whether results of a batch should move now.
func (c crowding) moves(b *state.Batch) bool {
	records := b.Records.Movable()
	if c.all <= c.moveAbove {
		return b.Items > c.moveAbove && records.Count > recentRecords
	}
	return records.Count > 0 && (records.Weight() >= leastBundle || b.Finished() || c.full(b))
}

// next returns the records for a batch's next bundle, and the index in Ends of the first. Items without a record are nil.
// full is the result of crowding.full.
func (m *mover) next(sn *state.Snapshot, b *state.Batch, full bool) (first int, records []*task.Task) {
	awaited := m.awaited[b.ID()]
	givesUp := full && time.Since(awaited.since) >= copiedWithin
	first = max(b.MovedEnd(), awaited.first)
	for end, size := first, int64(0); end < len(b.Ends) && len(records) < bundleEntries && size < bundleBytes; end++ {
		switch t := sn.Task(b.ItemID(b.Ends[end].Index())); {
		case t == nil && len(records) == 0:
			first++
		case t == nil:
			records = append(records, nil)
		case !mayBeCopied(sn, t), givesUp && end < awaited.ended:
			records, size = append(records, t), size+state.Size(t)
		case len(records) >= leastBundle, givesUp && first < awaited.ended:
			return first, records
		default:
			if awaited.item != t.ID {
				m.awaited[b.ID()] = awaitedCopy{item: t.ID, first: first, since: time.Now(), ended: len(b.Ends)}
			}
			return first, nil
		}
	}
	return first, records
}

// mayBeCopied reports whether it is worth waiting for the copy of a result. Any agent that the state knows
// may return with its spool.
func mayBeCopied(sn *state.Snapshot, t *task.Task) bool {
	for held := range t.AllOutput() {
		if held.Result.AwaitsCopy() && sn.Node(held.Result.Holder()) != nil {
			return true
		}
	}
	return false
}

// write stores records as a bundle, and returns the command that deletes them from the state. It leaves out those whose
// result is still on an agent, because a record in a bundle could not note the copy.
func (m *mover) write(ctx context.Context, b *state.Batch, first int, records []*task.Task) (state.MoveResults, error) {
	cmd := state.MoveResults{Batch: b.ID()}
	w, err := m.keeping.Store.WriteRecords(ctx, b, first)
	if err != nil {
		return cmd, err
	}
	defer w.Discard()
	for _, t := range records {
		if t != nil && state.AwaitsCopy(t) {
			cmd.Staying, t = append(cmd.Staying, t.ID), nil
		}
		if err := w.Add(t); err != nil {
			return cmd, err
		}
		if t != nil {
			cmd.Records++
		}
	}
	cmd.Bundle, err = w.Close()
	return cmd, err
}
