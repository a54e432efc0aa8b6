package batch

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"ecs/control/limit/room"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// forgetAtOnce is how many records one command deletes.
const forgetAtOnce = 500

// expiryRestFactor is like restFactor for Expire, which looks at the finished batches too.
const expiryRestFactor = 50

// ErrFilesNeeded refuses the deletion of a batch.
var ErrFilesNeeded = errors.New("a retry of the batch still needs its files: wait for that retry, or cancel it first")

// Expire deletes batches whose retention has ended, and older runs of schedules for which there is no room, until ctx
// ends. Only the leader runs it.
func (s *Service) Expire(ctx context.Context) error {
	for {
		sn, looked := s.log.Snapshot(), time.Now()
		old, surplus := expired(sn, looked), room.SurplusRuns(sn, s.Limits())
		rest := max(lookEvery, expiryRestFactor*time.Since(looked))
		for _, b := range old {
			if err := s.Delete(ctx, b); err != nil && !errors.Is(err, ErrFilesNeeded) {
				return err
			}
		}
		for _, b := range surplus {
			if s.log.Snapshot().Batch(b.ID()) == nil { // it has just expired
				continue
			}
			if err := s.delete(ctx, b, true); err != nil && !errors.Is(err, ErrFilesNeeded) {
				return err
			}
		}
		if err := wait.Sleep(ctx, rest); err != nil {
			return err
		}
	}
}

// expired returns the batches to delete. A batch and its retries make up one result, so they expire together.
// The newest run of a schedule outlasts its retention, until the next run has finished.
func expired(sn *state.Snapshot, now time.Time) []*state.Batch {
	all, firstOf, inUse := bySeq(sn), make(map[task.ID]task.ID), make(map[task.ID]bool)
	for _, b := range all {
		firstOf[b.ID()] = b.ID()
		if !b.Uploading() {
			firstOf[b.ID()] = cmp.Or(firstOf[b.RetryOf], b.ID())
		}
		at, limited := b.Deadline()
		if b.Finished() && sn.IsNewestRun(b) {
			at = b.FinishedAt.Add(task.MaxRunRetention)
		}
		if !limited || now.Before(at) {
			inUse[firstOf[b.ID()]] = true
		}
	}
	return slices.DeleteFunc(all, func(b *state.Batch) bool { return inUse[firstOf[b.ID()]] })
}

// bySeq returns all batches so that each comes before its retries. Their IDs depend on the clocks of several nodes.
func bySeq(sn *state.Snapshot) []*state.Batch {
	return slices.SortedFunc(sn.Batches(), func(a, b *state.Batch) int { return cmp.Compare(a.Template.Seq, b.Template.Seq) })
}

// Delete deletes a batch that has finished or is incomplete, with its results. The leader then deletes its objects.
// The error is ErrFilesNeeded or one of the log. After an error, the call can be repeated.
func (s *Service) Delete(ctx context.Context, b *state.Batch) error { return s.delete(ctx, b, false) }

// delete is Delete with state.Forget.Early.
func (s *Service) delete(ctx context.Context, b *state.Batch, early bool) error {
	if s.log.Snapshot().FilesToCopy()[b.ID()] {
		return ErrFilesNeeded
	}
	what, holders := "delete batch "+string(b.ID()), newHolders()
	defer holders.wait()
	for b.Finished() { // an incomplete batch may have become complete and begun to run since
		records := state.Forget{Early: early}
		for t := range s.log.Snapshot().FinishedItems(b.ID()) {
			for held := range t.AllOutput() {
				if held.Result.OutputAddr != "" {
					holders.ask(held, func() error { return s.keeping.Agents.Discard(ctx, held) })
				}
			}
			if records.Tasks = append(records.Tasks, t.ID); len(records.Tasks) == forgetAtOnce {
				break
			}
		}
		if len(records.Tasks) == 0 {
			break
		}
		if err := s.log.Change(ctx, records, what); err != nil {
			return err
		}
	}
	err := s.log.Change(ctx, state.ForgetBatches{Batches: []task.ID{b.ID()}}, what)
	if err == nil && s.log.Snapshot().Batch(b.ID()) != nil {
		return ErrFilesNeeded
	}
	return err
}
