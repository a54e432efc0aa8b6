package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/internal/access"
	"ecs/internal/task"
)

// NoteSaved records that an image of its owner has the files of a sandbox. The attempt stays live. Only after this
// may its agent end it with the outcome task.Paused. The command is refused if a later save has been recorded.
type NoteSaved struct {
	AttemptID task.AttemptID
	Digest    string
	Cause     task.PauseCause
	Freeze    int64     // see task.Saved
	At        time.Time // see task.Saved; zero: now
	Running   bool      // see task.Saved; Cause is then ignored
	Busy      bool      // see task.Saved
}

// NoteSaveError sets or clears task.Task.SaveError while an attempt is live.
type NoteSaveError struct {
	AttemptID task.AttemptID
	Reason    string
}

// NotePauseError sets task.Task.PauseError while an attempt is live.
type NotePauseError struct {
	AttemptID task.AttemptID
	Reason    string
}

// PauseWaiting pauses a sandbox that has saved files and waits for a node. A sandbox that a rollback or the default has
// paused is kept for as long as if its owner had paused it. Any other task stays as it is.
type PauseWaiting struct {
	Task  task.ID
	After int // the number of its last attempt, so that a late repetition has no effect
}

// ResumeSandbox puts a paused sandbox into the queue, if its owner's ceilings and share of the queue would allow it as a
// new task. For its effect on a sandbox that is not paused, see task.Task.NotesResume.
type ResumeSandbox struct {
	Task       task.ID
	After      int           // as in PauseWaiting
	For        time.Duration // see task.Task.ResumeFor; 0: its Timeouts.Total
	Repository string        // see task.Task.Repository
	Quota      int           // as in Submit
	Ticket     uint64        // a random number for WithdrawResume; 0: the resume cannot be withdrawn
}

func (cmd NoteSaved) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil || t.StopAs != "" {
		return c.stale(cmd.AttemptID)
	}
	image, again := c.images.current().Blob(t.Owner, cmd.Digest), t.Saved != nil && t.Saved.Attempt == cmd.AttemptID.Attempt
	switch {
	case !t.Spec.Idle:
		return refuse(task.CodeBadRequest, "only a sandbox can be paused")
	case again && t.Saved.Freeze == cmd.Freeze && t.Saved.Digest == cmd.Digest && t.Saved.Running == cmd.Running:
		return Outcome{Task: t, Existed: true}
	case again && !cmd.follows(t.Saved):
		return refuse(task.CodeStale, "newer files of the sandbox have been saved meanwhile")
	case cmd.Cause == task.PauseDeadline && !t.Overdue(c.now):
		return refuse(task.CodeStale, "the deadline of the sandbox has been moved meanwhile")
	case !image.isImage():
		return Outcome{Err: ErrLayersMissing}
	case t.Saved == nil && !c.images.hasRoom(t.Owner, savedMemory(t)):
		return refuse(task.CodeTooMany, access.OwnerText(t.Owner)+" has too many saved sandboxes and images: end some with `ecsctl kill`, or use `ecsctl images rm`")
	}
	if err := c.countSave(t, cmd, image); err != nil {
		return Outcome{Err: err}
	}
	next := *t
	next.Saved, next.SaveError = cmd.replacing(t.Saved, image, c.now), ""
	if t.Spec.PauseByDefault {
		next.Saved.EarlierPause = t.Saved.PausedFor()
	}
	if t.Recovery == task.RecoveryClaimed {
		next.Recovery = task.RecoverySaved
	}
	c.useSaved(&next, 1)
	c.useSaved(t, -1)
	c.put(t, &next)
	return Outcome{Task: &next}
}

// follows reports whether the files are newer than those of another save of the same attempt.
func (cmd NoteSaved) follows(last *task.Saved) bool {
	if cmd.Running && cmd.Freeze == 0 && last.Freeze == 0 { // agents of release 1.3.0 number only the saves of pauses
		return cmd.At.After(last.At)
	}
	return cmd.Freeze > last.Freeze
}

// replacing returns the record of the save that follows last, which may be nil.
func (cmd NoteSaved) replacing(last *task.Saved, image *Blob, now time.Time) *task.Saved {
	s := &task.Saved{Digest: image.Digest, Platform: image.Platform, At: now, Running: cmd.Running, Cause: cmd.Cause, Attempt: cmd.AttemptID.Attempt, Freeze: cmd.Freeze}
	s.Busy = cmd.Busy
	last = cmp.Or(last, new(task.Saved))
	if cmd.Running {
		s.Cause = last.Cause
	}
	if !cmd.At.IsZero() && cmd.At.Before(now) {
		s.At = cmd.At
		if s.At.Before(last.At) && last.At.Before(now) { // this save was requested first, but has read the files later
			s.At = last.At
		}
	}
	return s
}

func (cmd NoteSaveError) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil || t.StopAs != "" {
		return c.stale(cmd.AttemptID)
	}
	next := *t
	next.SaveError = cmd.Reason
	c.put(t, &next)
	return Outcome{Task: &next}
}

func (cmd NotePauseError) apply(c *change) Outcome {
	t := c.liveTask(cmd.AttemptID)
	if t == nil {
		return c.stale(cmd.AttemptID)
	}
	next := *t
	next.PauseError = cmd.Reason
	c.put(t, &next)
	return Outcome{Task: &next}
}

func (cmd PauseWaiting) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	if t != nil && NeedsConfirmation(t) && t.LastAttempt() == cmd.After {
		return c.confirmPause(t)
	}
	if t == nil || t.State != task.Pending || t.Saved == nil || t.Paused != nil || t.LastAttempt() != cmd.After {
		return Outcome{Task: t, Existed: true}
	}
	if lost := lossBeforeWaiting(t); lost != "" { // a resume that is given up must not hide a loss
		return Outcome{Task: c.pauseWaiting(t, task.PauseLost, lost)}
	}
	return Outcome{Task: c.pauseWaiting(t, task.PauseRequested, pausedOnRequest)}
}

// lossBeforeWaiting says what a pending sandbox with saved files has lost with its last container, or returns "".
func lossBeforeWaiting(t *task.Task) string {
	last := t.Attempt(t.LastAttempt())
	if last.Outcome == task.Paused || last.StartedAt.IsZero() {
		return ""
	}
	why := cmp.Or(last.Reason, string(last.Outcome))
	if t.Rollback != nil {
		why = cmp.Or(t.Rollback.Reason, why)
	}
	return lostReason(t, why)
}

func (cmd ResumeSandbox) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	if t == nil || t.LastAttempt() != cmd.After && (t.Paused != nil || !t.IsResuming()) {
		return Outcome{Task: t, Existed: true}
	}
	if t.Paused == nil {
		return cmd.join(c, t)
	}
	ceilings, _ := c.access.ceilings.Get([]byte(t.Owner))
	next := *t
	next.Spec, next.Repository = WithinCeilings(t.Spec, ceilings), cmd.Repository
	if names := Forbidding(ceilings, &next); names != nil {
		return refuse(task.CodeForbidden, fmt.Sprintf("the quotas of %s have just been changed, and the sandbox exceeds %s", access.OwnerText(t.Owner), strings.Join(names, ", ")))
	}
	if ceilings != nil && withStoredReached(ceilings, c.stored.Current(), t.Owner).StoredReached {
		return refuse(task.CodeForbidden, StoredTooMuch(t.Owner, storedBy(c.stored.Current(), t.Owner), ceilings.Stored))
	}
	queue := c.occupied(t.Owner)
	if err := queue.refuseWaiting(t, cmd.Quota); err != nil && queue.own.Tasks > 0 {
		return Outcome{Err: err}
	}
	limits := next.Spec.Timeouts
	next.Paused, next.PauseError, next.Repository, next.ResumeFor = nil, "", "", min(cmp.Or(cmd.For, limits.Total), limits.Run)
	next.PauseWanted = false
	next.ResumeTickets = nil
	if cmd.Ticket != 0 {
		next.ResumeTickets = []uint64{cmd.Ticket}
	}
	c.noteSpan(&next, next.ResumeFor)
	next.SaveError, next.Attempts = "", slices.Clone(t.Attempts)
	next.Attempts[len(next.Attempts)-1].RetryAt = c.now // the queue limit counts from here
	c.put(t, &next)
	return Outcome{Task: &next}
}

// WithinCeilings lowers the limits on time, disk and results of a sandbox that is resumed or forked. By default these are the
// ceilings at the time of its submission, so it would otherwise be refused whenever one of those has been lowered.
// It also applies the ceiling on isolation. c may be nil.
func WithinCeilings(s task.Spec, c *access.Ceilings) task.Spec {
	if c == nil {
		return s
	}
	if longest := LongestRun(c.Run, s.Timeouts); longest > 0 {
		s.Timeouts.Run, s.Timeouts.Total = min(s.Timeouts.Run, longest), min(s.Timeouts.Total, longest)
	}
	if c.Disk > 0 {
		s.Resources.Disk = min(cmp.Or(s.Resources.Disk, c.Disk), c.Disk)
	}
	if most := c.LargestResult(); most > 0 {
		s.MaxOutput = min(s.MaxOutput, most)
		if len(s.Outputs) > 0 {
			s.MaxOutputs = min(s.OutputsLimit(), most)
		}
	}
	return Isolated(s, c)
}
