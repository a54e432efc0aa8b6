// Package pause saves the files of sandboxes and ends their containers: on request, at their deadlines and idle timeouts,
// and when they move. It also saves sandboxes that keep running.
//
// The agent freezes the container before it reads the files, and keeps it frozen. It kills the container only when it is told that the Raft
// log records the saved files, and thaws it if the caller disconnects first. So only the agent chooses between killing and thawing, no write
// is acknowledged after the save, and a control node that fails halfway leaves the sandbox running.
//
// The agent numbers its freezes, so that a delayed state.NoteSaved cannot replace newer files.
package pause

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"ecs/control/relay"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/internal/task"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
)

const (
	// reportWithin is how long an agent may take to report the end of a container that it has agreed to end.
	reportWithin = 30 * time.Second
	// verdictWithin is how long a failed pause waits to learn that something else has ended the attempt.
	verdictWithin = time.Second
	// maxReason limits task.Task.PauseError, which can contain names of files, in characters.
	maxReason = 1000
)

// ErrUnreported means that a pause has saved the files, but may not have ended the processes.
var ErrUnreported = &task.Error{Code: task.CodeUnknown, Message: "the files of the sandbox are saved, " +
	"but its machine has not confirmed the end of its processes; repeat the request"}

// Agents freezes sandboxes; see relay.Saves.
type Agents interface {
	images.Agents
	Suspend(ctx context.Context, t *task.Task, since images.Since, unusedFor time.Duration) (relay.Suspension, error)
	Describe(ctx context.Context, t *task.Task) (*ecsv1.SavedBase, error)
	Unused(ctx context.Context, t *task.Task) (time.Duration, error)
	Use(ctx context.Context, t *task.Task)
}

// Service pauses sandboxes. It works on any control node, and is safe for concurrent use.
type Service struct {
	State     interface{ Snapshot() *state.Snapshot }
	Change    func(ctx context.Context, cmd state.Command, what string) error // see peer.Client
	Committer *images.Committer
	Room      *images.UnaskedRoom // for the files of pauses by default
	Agents    Agents
	// HasWork reports whether a running sandbox may have processes of its user.
	HasWork func(context.Context, *task.Task) bool
	Log     *slog.Logger

	sparesQuota bool // see pauseWithinQuota
}

// Pause saves the files of an idle task and ends its live attempt. It returns the task once this node sees both done, even if by a
// concurrent call with another cause. After an error the sandbox keeps running, unless something else has ended it or the error has
// task.CodeUnknown. Errors are *task.Error, relay.ErrSaveBroken or ctx.Err().
func (s *Service) Pause(ctx context.Context, t *task.Task, cause task.PauseCause) (*task.Task, error) {
	return s.pauseUnused(ctx, t, cause, 0)
}

// pauseUnused is like Pause, but fails with task.CodeStale if the sandbox was used within unusedFor, or is used before its processes end.
// If unusedFor is 0, use does not matter.
func (s *Service) pauseUnused(ctx context.Context, t *task.Task, cause task.PauseCause, unusedFor time.Duration) (*task.Task, error) {
	attempt, began := t.Live().AttemptID(t.ID), time.Now()
	log := s.Log.With("task", t.ID, "attempt", attempt.Attempt, "cid", t.CID, "owner", t.Owner, "cause", cause)
	err := s.suspend(ctx, t, cause, unusedFor)
	var patience time.Duration
	switch {
	case err == nil:
		patience, err = reportWithin, ErrUnreported
	case errors.Is(err, relay.ErrSaveBroken), errors.Is(err, ErrUnreported):
		patience = verdictWithin
	}
	if now := s.awaitEnd(ctx, attempt, patience); now != nil && now.EndedSaved(attempt.Attempt) {
		log.Info("sandbox saved", "took", time.Since(began))
		return now, nil
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	log.Info("a sandbox could not be saved", "err", err)
	if cause != task.PauseRequested && !errors.Is(err, &task.Error{Code: task.CodeStale}) {
		s.noteError(ctx, t, Reason(err))
	}
	return nil, err
}

// noteError sets the PauseError of a task with a live attempt, if it can. Its callers have a more important error to return.
func (s *Service) noteError(ctx context.Context, t *task.Task, reason string) {
	if reason != t.PauseError && s.State.Snapshot().LogVersion() >= state.LogVersionImages {
		_ = s.Change(ctx, state.NotePauseError{AttemptID: t.Live().AttemptID(t.ID), Reason: reason}, "record why a sandbox was not saved")
	}
}

// suspend returns nil if the agent has agreed to end the attempt.
func (s *Service) suspend(ctx context.Context, t *task.Task, cause task.PauseCause, unusedFor time.Duration) error {
	var frozen relay.Suspension
	return s.save(ctx, t, saveSteps{
		fetch: func(ctx context.Context, since images.Since) (_ images.Changes, err error) {
			if err := s.permitQuota(t); err != nil {
				return nil, err
			}
			frozen, err = s.Agents.Suspend(ctx, t, since, unusedFor)
			return frozen, err
		},
		keep: func(f files) error {
			if cause == task.PauseRequested && s.resumedSince(t) {
				return errResumed
			}
			if err := s.permitQuota(t); err != nil { // The size of a save is known only now.
				return err
			}
			f.note.Cause = cause
			f.note.Busy = frozen.Busy()
			if err := s.record(ctx, f.note); err != nil {
				return err
			}
			err := frozen.End()
			if errors.Is(err, relay.ErrSaveBroken) {
				return ErrUnreported
			}
			return err
		},
	})
}

// awaitEnd returns the task when an attempt has ended or the time is over, or nil if the task has been deleted.
func (s *Service) awaitEnd(ctx context.Context, attempt task.AttemptID, within time.Duration) *task.Task {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	for {
		t, changed := s.State.Snapshot().WatchTask(attempt.Task)
		if t == nil || !t.IsLive(attempt.Attempt) || wait.Signal(ctx, changed) != nil {
			return t
		}
	}
}

// Reason returns an error of Pause as a sentence for the sandbox's owner.
func Reason(err error) string {
	if refused, ok := errors.AsType[*task.Error](err); ok {
		return strings.ToValidUTF8(fmt.Sprintf("%.*s", maxReason, refused.Message), "?")
	}
	return "its machine did not send its files, because it does not respond or the container does not run"
}
