package inputs

import (
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// After each scan of the state, the Sender sleeps for restFactor times the scan's duration, but for at most longestRest.
const (
	restFactor  = 9
	longestRest = time.Second
)

// firstStartsWithin is how long the Sender waits before it offers files to a task's first attempt. That attempt gets its files from the
// caller, and needs them again only if its agent restarts before the program starts.
const firstStartsWithin = 5 * time.Second

// Agents sends a tar to the live attempt of a task, unless a caller does so; see relay.Relay.
type Agents interface {
	OfferFiles(ctx context.Context, t *task.Task, tar io.Reader) error
	FilesUnavailable(ctx context.Context, t *task.Task) error
}

// Batches is the part of batch.Service that a Sender needs.
type Batches interface {
	OpenFiles(ctx context.Context, b *state.Batch) ([][]byte, error)
	OriginalIndex(b *state.Batch, index int) (int, error)
	Cancel(ctx context.Context, id task.ID, reason string) error
}

// Sender keeps one transfer going for each attempt that may wait for files which the cluster has. It
// also copies the files of a batch for its retry.
type Sender struct {
	keeper  *Keeper
	batches Batches
	agents  Agents

	sources map[task.ID]*batchFiles // of the running batches
	// jobs holds the transfers, keyed by attempt, and the copies, keyed by batch ID. former holds the jobs of the previous scan. Each scan
	// moves the entries that are still needed from former to jobs, and cancels the rest.
	jobs, former map[task.AttemptID]context.CancelFunc
	running      sync.WaitGroup
}

// NewSender returns a Sender for one term of the leader.
func NewSender(keeper *Keeper, batches Batches, agents Agents) *Sender {
	return &Sender{keeper: keeper, batches: batches, agents: agents}
}

// Run sends files until ctx ends. Tasks without stored files never wake it.
func (s *Sender) Run(ctx context.Context) error {
	defer s.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		sn, looked := s.keeper.log.Snapshot(), time.Now()
		if err := s.follow(ctx, sn); err != nil {
			return err
		}
		_ = wait.Sleep(ctx, min(restFactor*time.Since(looked), longestRest)) // ctx is checked next
		select {
		case <-sn.WatchBatches():
		case <-sn.WatchUnsupplied():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// follow starts and stops jobs so that they match the snapshot.
func (s *Sender) follow(ctx context.Context, sn *state.Snapshot) error {
	s.former, s.jobs = s.jobs, make(map[task.AttemptID]context.CancelFunc)
	for t := range sn.Unsupplied() {
		s.keep(ctx, t.Live().AttemptID(t.ID), func(ctx context.Context) {
			if len(t.Attempts) > 1 || wait.Sleep(ctx, firstStartsWithin) == nil {
				files := &taskFiles{stored: s.keeper.stored(t)}
				s.send(ctx, t, files.offer)
			}
		})
	}
	sources := make(map[task.ID]*batchFiles)
	for b := range sn.OpenBatches() {
		if b.RetryOf != "" && b.AwaitsFiles() {
			s.keep(ctx, task.AttemptID{Task: b.ID()}, func(ctx context.Context) { s.copy(ctx, b) })
		}
		from, err := s.sourceOf(ctx, b)
		if err != nil {
			return err
		}
		if from == nil {
			continue
		}
		sources[b.ID()] = from
		for t := range sn.OpenItems(b) {
			if t.State == task.Assigned {
				s.keep(ctx, t.Live().AttemptID(t.ID), func(ctx context.Context) { s.send(ctx, t, from.of(t.ID)) })
			}
		}
	}
	for _, cancel := range s.former {
		cancel()
	}
	s.sources = sources
	return nil
}

// keep starts a job, unless it has been started already.
func (s *Sender) keep(ctx context.Context, id task.AttemptID, job func(context.Context)) {
	if cancel, started := s.former[id]; started {
		s.jobs[id] = cancel
		delete(s.former, id)
		return
	}
	ctx, s.jobs[id] = context.WithCancel(ctx)
	s.running.Go(func() { job(ctx) })
}

// sourceOf returns the files of a batch, or nil if none of its items needs any now.
func (s *Sender) sourceOf(ctx context.Context, b *state.Batch) (*batchFiles, error) {
	switch {
	case b.Started == 0 || b.Finished() || b.WasCancelled():
	case s.sources[b.ID()] != nil:
		return s.sources[b.ID()], nil
	case b.Template.StoredFiles != nil || b.SharedFilesOf != "" || b.Template.Spec.FilesTarSize > 0 || b.ItemFilesOf != "":
		tars, err := s.batches.OpenFiles(ctx, b)
		if tars == nil {
			return nil, err
		}
		holder := cmp.Or(s.keeper.log.Snapshot().Schedules().Input(b.SharedFilesOf), b)
		return &batchFiles{keeper: s.keeper, batch: b, shared: holder.Template, tars: tars, original: s.batches.OriginalIndex, turns: make(chan struct{}, readsAtOnce)}, nil
	}
	return nil, nil
}
