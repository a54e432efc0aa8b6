package batch

import (
	"context"
	"strings"

	"ecs/control/limit/room"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/task"
	"ecs/internal/task/hint"
)

// leastHeadroom is how many records the state may have beyond those at which results begin to move, before
// batches wait. With less, a small max_finished would slow batches down although the store works.
const leastHeadroom = 1000

// Keeping is what a Service needs to keep the results of batches.
type Keeping struct {
	Store *objects.Store // may be nil
	// Problem returns why the store fails, or nil; see objects.Monitor.
	Problem func() error
	// MaxFinished returns the setting of that name. It may be nil.
	MaxFinished func() int
	Agents      Agents
}

// Agents reaches the output that agents hold for finished tasks; see relay.Relay.
type Agents interface {
	// Probe returns a *task.Error with CodeOutputLost if the agent no longer has all of it.
	Probe(ctx context.Context, t *task.Task) error
	Discard(ctx context.Context, t *task.Task) error
}

// KeepsAll reports whether the results of batches move to the object store instead of being deleted.
func (s *Service) KeepsAll() bool {
	return s.keeping.Store.Enabled() && s.log.Snapshot().LogVersion() >= state.LogVersionWholeBatches
}

// Limits returns what the room for batches depends on.
func (s *Service) Limits() room.Limits {
	l := room.Limits{MaxFinished: state.UsualRecords, ItemsMove: s.KeepsAll()}
	if s.keeping.MaxFinished != nil {
		l.MaxFinished = s.keeping.MaxFinished()
	}
	return l
}

// RefuseRun returns an error if there is no room for another run of the schedule with that input.
func (s *Service) RefuseRun(input *state.Batch) error {
	return room.RefuseBatch(s.log.Snapshot(), input, s.Limits())
}

// Warning returns what the owner of a new batch should know about it, or "".
func (s *Service) Warning(b *state.Batch) string {
	return strings.Join(hint.Warnings(&b.Template.Spec), "; also, ")
}

// overflows reports whether a batch must start no further items, because their results would have no place.
func (s *Service) overflows(sn *state.Snapshot, b *state.Batch) bool {
	l := s.Limits()
	return !l.ItemsMove && room.ItemsOverflow(sn, b.Template.Owner, l.MaxFinished)
}

// crowding says how much of the room for records the finished items of batches take. Large records count as several.
// Those that cannot move do not count, because batches would wait for them for ever.
type crowding struct {
	all     int
	byOwner map[string]int
	// Results move while all is above moveAbove, and batches wait while it is above waitAbove.
	moveAbove, waitAbove int
	storeFails           bool
}

// crowding returns the zero value, with which nothing moves or waits, unless KeepsAll is true.
func (s *Service) crowding(sn *state.Snapshot) crowding {
	if !s.KeepsAll() {
		return crowding{}
	}
	most := room.Unpromised(s.Limits().MaxFinished)
	c := crowding{byOwner: make(map[string]int), moveAbove: most - most/10, storeFails: s.keeping.Problem() != nil}
	c.waitAbove = c.moveAbove + max(most/10, leastHeadroom)
	if mostWeight(sn) <= min(c.moveAbove, recentRecords) {
		return c // nothing moves or waits, however the records are divided among the batches
	}
	for b := range sn.Batches() {
		if n := b.Records.Movable().Weight(); n > 0 {
			c.all += n
			c.byOwner[b.Template.Owner] += n
		}
	}
	return c
}

// mostWeight returns an upper bound of crowding.all.
func mostWeight(sn *state.Snapshot) (weight int) {
	for r := range sn.Records() {
		if r.Kind == state.Item {
			weight += r.Count + int(r.Bytes/state.RecordBytes(1))
		}
	}
	return weight
}

// full reports whether there is no room for more records of a batch's owner. An owner with at most an equal
// share always has room.
func (c crowding) full(b *state.Batch) bool {
	return c.all > c.waitAbove && c.byOwner[b.Template.Owner] > c.waitAbove/len(c.byOwner)
}

// holds reports whether a batch must start no further items. Their results would fill the memory of the
// control nodes, or displace earlier ones on the agents.
func (c crowding) holds(b *state.Batch) bool {
	return c.full(b) || c.storeFails && hasLargeResults(b)
}

// hasLargeResults reports whether the records of a batch's items are unlikely to hold their whole results.
func hasLargeResults(b *state.Batch) bool {
	return b.Records.OnAgents > 0 || len(b.Template.Spec.Outputs) > 0
}

// WhyHeld says why the room for its results holds up a batch, or returns "".
func (s *Service) WhyHeld(b *state.Batch) string {
	sn := s.log.Snapshot()
	c := s.crowding(sn)
	switch held := b.Started < b.Items && b.StopAs == "" && c.holds(b); {
	case b.Started < b.Items && b.StopAs == "" && s.overflows(sn, b):
		return "the remaining items wait, because the cluster has no object store and no room for more output: " +
			"delete finished batches with `ecsctl batch rm`. If there are none, end this one with `ecsctl batch cancel`, " +
			"save its results with `ecsctl batch results`, delete it, and submit the remaining items as a new batch. " +
			"Or ask an admin to run `ecsctl cluster set object_store=URL` or to raise the setting max_finished"
	case held && c.storeFails:
		return "the object store fails, so the remaining items wait until it can take their results"
	case held:
		return "the remaining items wait until earlier results have moved to the object store"
	case c.storeFails && b.Running > 0 && hasLargeResults(b):
		return "the object store fails, so running items wait for it if their agent has no space for their results"
	case repeatsForStore(sn, b):
		return "items run again, because the object store has not accepted their results in time"
	}
	return ""
}

// repeatsForStore reports whether an unfinished item has waited in vain for the store. Such items keep their places
// in the queue, so it looks only at the oldest ones.
func repeatsForStore(sn *state.Snapshot, b *state.Batch) bool {
	seen := 0
	for t := range sn.OpenItems(b) {
		if t.StoreWaits() > 0 {
			return true
		}
		if seen++; seen == minQueued {
			break
		}
	}
	return false
}
