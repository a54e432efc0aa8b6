package batch

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/wait"
)

// Agents sends a tar to the live attempt of a task; see relay.Relay.
type Agents interface {
	SendFiles(ctx context.Context, t *task.Task, tar io.Reader) error
}

// SendFiles sends each attempt of an item the files of its batch, until ctx ends. It does for the
// items what a caller does for a task with AwaitFiles.
func (s *Service) SendFiles(ctx context.Context, agents Agents) error {
	f := &sender{Service: s, agents: agents}
	defer f.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for {
		sn, looked := s.log.Snapshot(), time.Now()
		changed := sn.WatchBatches()
		if err := f.follow(ctx, sn); err != nil {
			return err
		}
		_ = wait.Sleep(ctx, min(restFactor*time.Since(looked), lookEvery)) // ctx is checked next
		if err := wait.Signal(ctx, changed); err != nil {
			return err
		}
	}
}

// sender keeps one transfer going for each attempt that may wait for files.
type sender struct {
	*Service
	agents    Agents
	tars      map[task.ID][]byte // of the running batches, decrypted
	transfers map[task.AttemptID]context.CancelFunc
	running   sync.WaitGroup
}

// follow starts and stops transfers so that they match the snapshot.
func (f *sender) follow(ctx context.Context, sn *state.Snapshot) error {
	tars, transfers := make(map[task.ID][]byte), make(map[task.AttemptID]context.CancelFunc)
	for b := range sn.Batches() {
		if b.Template.Spec.FilesTarSize == 0 || b.Started == 0 || b.Finished() || b.StopAs == task.Cancelled {
			continue
		}
		tar, known := f.tars[b.ID()]
		if !known {
			var err error
			if tar, err = f.tarOf(b); err != nil {
				_, err := f.log.Propose(ctx, f.unreadable(b, err), "end a batch")
				return err
			}
		}
		tars[b.ID()] = tar
		for t := range sn.OpenItems(b) {
			if t.State != task.Assigned {
				continue
			}
			attempt := t.Live().AttemptID(t.ID)
			if transfers[attempt] = f.transfers[attempt]; transfers[attempt] == nil {
				ctx, cancel := context.WithCancel(ctx)
				transfers[attempt] = cancel
				f.running.Go(func() { f.send(ctx, t, tar) })
			}
		}
	}
	for attempt, cancel := range f.transfers {
		if transfers[attempt] == nil {
			cancel()
		}
	}
	f.tars, f.transfers = tars, transfers
	return nil
}

// send tries until the attempt has its files or no longer waits for them.
func (f *sender) send(ctx context.Context, t *task.Task, tar []byte) {
	// The first try often arrives before the assignment, so the first pause is short.
	backoff := wait.Backoff{First: 5 * time.Millisecond, Longest: 5 * time.Second}
	for {
		err := f.agents.SendFiles(ctx, t, bytes.NewReader(tar))
		refused, _ := errors.AsType[*task.Error](err)
		if refused != nil && refused.Code == task.CodeBadRequest {
			// Every other item would wait a minute for the same refusal.
			err = f.Cancel(ctx, t.Batch, "the batch was cancelled because its files were refused: "+refused.Message)
		}
		if err == nil || refused != nil && refused.Code == task.CodeStale || backoff.Wait(ctx) != nil {
			return
		}
	}
}
