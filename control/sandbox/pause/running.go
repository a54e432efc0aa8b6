package pause

import (
	"context"
	"errors"
	"fmt"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/access"
	"ecs/internal/task"
)

// SaveFor stores the files of a running task for a commit or a fork, and calls use, which gives the image a name or
// starts tasks from it. SaveFor starts again if use returns state.ErrLayersMissing. The files also become the task's
// last save, unless use fails: the layers of a refused request must not count against the owner.
func (s *Service) SaveFor(ctx context.Context, t *task.Task, use func(task.StoredImage) error) error {
	return s.save(ctx, t, saveSteps{
		fetch: func(ctx context.Context, since images.Since) (images.Changes, error) {
			since.OnlyIfChanged = false
			return s.Agents.Changes(ctx, t, since)
		},
		keep: func(f files) error {
			if err := use(f.image); err != nil {
				return err
			}
			// The save is recorded last, because the next save deletes a recorded image that has no other use.
			if err := s.recordRunning(context.WithoutCancel(ctx), t, f); err != nil {
				s.Log.InfoContext(ctx, "a commit or a fork does not count as a save", "task", t.ID, "err", err)
			}
			return nil
		},
	})
}

// saveChanges makes a periodic save. It writes nothing to the log if the files are those of the last save.
func (s *Service) saveChanges(ctx context.Context, t *task.Task) error {
	err := s.save(ctx, t, saveSteps{
		fetch: func(ctx context.Context, since images.Since) (images.Changes, error) {
			if err := permitPeriodic(s.State.Snapshot(), t); err != nil {
				return nil, err
			}
			// A fork needs a save even without changes, because nothing else may have its files.
			if t.Saved == nil && t.Spec.Stored.Saved {
				since.OnlyIfChanged = false
			}
			return s.Agents.Changes(ctx, t, since)
		},
		keep: func(f files) error {
			if err := spareQuota(s.State.Snapshot(), t); err != nil { // The size of a save is known only now.
				return err
			}
			return s.recordRunning(ctx, t, f)
		},
	})
	if errors.Is(err, images.ErrUnchanged) {
		return nil
	}
	return err
}

// recordRunning makes files the last save of a task that keeps running. It does nothing if the task has a program or
// the log version is too old.
func (s *Service) recordRunning(ctx context.Context, t *task.Task, f files) error {
	if !t.Spec.Idle || s.State.Snapshot().LogVersion() < state.LogVersionRunningSaves {
		return nil
	}
	f.note.Running = true
	return s.record(ctx, f.note)
}

// permitPeriodic returns an error if a sandbox's agent or its owner's quota rules out a periodic save.
func permitPeriodic(sn *state.Snapshot, t *task.Task) error {
	if n := sn.Node(t.Live().Node); n == nil || n.Attributes[task.AttributeSaveChanges] != "true" {
		return &task.Error{Code: task.CodeCannotCommit,
			Message: "periodic saves need an agent of the current version that runs as root"}
	}
	return spareQuota(sn, t)
}

// spareQuota refuses a periodic save while less than a quarter of the owner's stored bytes is free. Such saves are often a
// default, so they leave room for what the owner asks to store. A sandbox that pauses at its deadline needs its bytes anyway.
func spareQuota(sn *state.Snapshot, t *task.Task) error {
	quota := sn.CeilingsOf(t.Owner)
	if quota == nil || quota.Stored <= 0 || t.Spec.PauseAtDeadline || sn.StoredBy(t.Owner) <= quota.Stored/4*3 {
		return nil
	}
	return &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf("with this save, %s would use over three quarters of its quota on stored bytes, and the rest is kept "+
		"for results, images and pauses: free some with `ecsctl images rm` or `ecsctl tasks rm`", access.OwnerText(t.Owner))}
}
