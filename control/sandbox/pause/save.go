package pause

import (
	"context"
	"errors"
	"time"

	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/task"
)

var errOvertaken = &task.Error{Code: task.CodeBusy,
	Message: "the stored files on which this save builds were replaced or lost during each of its tries; try again"}

// files are the result of a save.
type files struct {
	image task.StoredImage
	// note is the command that makes the image the last save of its task. It still lacks Cause or Running.
	note state.NoteSaved
}

// saveSteps are the steps in which pauses, periodic saves, commits and forks differ. Each step is called once for each
// try of the save.
type saveSteps struct {
	// fetch asks the agent for the changed files. Its context ends after the step keep, which thaws a frozen sandbox.
	fetch func(context.Context, images.Since) (images.Changes, error)
	// keep gives the stored files a use, without which they are deleted.
	keep func(files) error
}

// save stores the files of a task's live attempt. All kinds of saves go through it. Saves of one task can overlap, and
// each deletes the image that it replaces, so save tries again if a blob that it needs has gone.
func (s *Service) save(ctx context.Context, t *task.Task, steps saveSteps) error {
	if err := s.Committer.Images.Ready(); err != nil {
		return err
	}
	err := images.Retry(func() error { return s.trySave(ctx, t, steps) })
	if errors.Is(err, state.ErrLayersMissing) {
		return errOvertaken
	}
	return err
}

func (s *Service) trySave(ctx context.Context, t *task.Task, steps saveSteps) error {
	fetching, thaw := context.WithCancel(ctx)
	defer thaw()
	began := time.Now() // The files have every write that was completed before this time.
	changes, err := steps.fetch(fetching, s.Committer.Since(t))
	if err != nil {
		return err
	}
	image, err := s.Committer.Store(fetching, t, changes)
	if err != nil {
		return err
	}
	note := state.NoteSaved{AttemptID: t.Live().AttemptID(t.ID), Digest: image.Digest,
		Freeze: changes.Freeze(), At: began}
	err = steps.keep(files{image: image, note: note})
	thaw()
	s.Committer.Images.DropUnused(ctx, t.Owner, image.Digest)
	return err
}

// record writes a save to the log. The error has task.CodeStale if the attempt has ended or has a newer save.
func (s *Service) record(ctx context.Context, note state.NoteSaved) error {
	return s.Change(ctx, note, "record the saved files of task "+string(note.AttemptID.Task))
}
