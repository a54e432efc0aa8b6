package task

import (
	"slices"
	"time"
)

// Paused is the outcome of an attempt whose container was ended after its files had been saved. No task ends with it.
const Paused Outcome = "paused"

// AttributePause is the registration attribute that is "true" for a node that can save and end a sandbox.
const AttributePause = "pause"

// AttributeSaveChanges is the registration attribute that is "true" for a node that can save just what has changed since the last save.
const AttributeSaveChanges = "save_changes"

// Defaults and limits of paused sandboxes.
const (
	DefaultPaused = 30 * 24 * time.Hour // of Timeouts.Paused
	MaxPaused     = 365 * 24 * time.Hour
	// KeptAttempts is how many attempts a sandbox lists, however often it has been resumed.
	KeptAttempts = 10
)

// The default of Spec.SaveEvery for sandboxes that get one, and its least value.
const (
	DefaultSaveEvery = 5 * time.Minute
	MinSaveEvery     = time.Second
)

// PauseCause says why a sandbox was saved, or is paused.
type PauseCause string

// The causes. Files are saved for the first four.
const (
	PauseRequested    PauseCause = "request"
	PauseDeadline     PauseCause = "deadline"
	PauseIdle         PauseCause = "idle"
	PauseMove         PauseCause = "move" // the sandbox resumes at once, so this is never the cause of a Pause
	PauseLost         PauseCause = "lost" // its container has ended, and the changes since the last save are gone
	PauseResumeFailed PauseCause = "resume_failed"
)

// Pause describes a sandbox that has no container and does not wait for one.
type Pause struct {
	Since  time.Time // by the leader's wall clock
	Cause  PauseCause
	Reason string // for people
}

// Explain says why the task is pending. Clients of earlier releases learn of the pause only from this.
func (p *Pause) Explain() string { return "the sandbox waits to be resumed: " + p.Reason }

// Saved describes the newest files of a sandbox that the object store has.
type Saved struct {
	Digest, Platform string // of the image

	// At is a time by a control node's wall clock. The files have every write that was completed before it.
	At time.Time
	// Running means that the files are from a periodic save, a commit or a fork, after which the container goes on.
	Running bool
	// Cause is that of the last save that was not Running, or empty if there was none.
	Cause PauseCause
	// EarlierPause is the result of PausedFor for the save that this one has replaced. It is set only with
	// Spec.PauseByDefault.
	EarlierPause PauseCause
	Attempt      int
	// Freeze orders the saves of one attempt. Its agent gives a later one a higher number.
	Freeze int64
	// Busy means that a save for a pause or a move has found processes of the user; see sandbox.HasWork.
	Busy bool
}

// KeepsDeadline reports whether a sandbox has saved files only because it was moved or saved while it ran, and its owner
// has not asked for a pause at its deadline. If the loss of its container pauses it, it expires as if it had run until then.
func (t *Task) KeepsDeadline() bool {
	if t.Saved == nil || t.Spec.PauseAtDeadline || KeepsEarlierPause(t) {
		return false
	}
	return t.Saved.Cause == PauseMove || t.Saved.NeverPaused()
}

// NeverPaused reports whether the sandbox was never saved for a pause or a move.
func (s *Saved) NeverPaused() bool { return s.Running && s.Cause == "" }

// OutlivedContainer reports whether a pause, a move or a loss has ended a container of an unfinished sandbox.
func (t *Task) OutlivedContainer() bool {
	return t.Saved != nil && (t.Attempt(1) == nil || slices.ContainsFunc(t.Attempts, func(a Attempt) bool { return a.Outcome != "" && !a.PassedOn }))
}

// SavedWhileRunning reports whether the last save is from the live attempt, and was not meant to end it.
func (t *Task) SavedWhileRunning() bool {
	return t.Saved != nil && t.Saved.Running && t.IsLive(t.Saved.Attempt)
}

// Expires returns when a paused sandbox ends. The task must be paused.
func (t *Task) Expires() time.Time {
	switch {
	case !t.KeepsDeadline():
		return t.Paused.Since.Add(PausedTimeout(t))
	case PausesByDefault(t):
		return t.lastDeadline().Add(PausedTimeout(t))
	}
	return t.lastDeadline()
}

// EndedSaved reports whether the attempt with a number has ended with all its files saved.
func (t *Task) EndedSaved(number int) bool {
	a := t.Attempt(number)
	return a != nil && a.Outcome == Paused
}

// RunsOnce reports whether the task must not be started again if it may have run.
func (t *Task) RunsOnce() bool { return t.Spec.Delivery == AtMostOnce && t.Saved == nil }

// Moving reports whether a sandbox has been taken from its node without its owner's request, and does not run again yet.
func (t *Task) Moving() bool {
	return t.Saved != nil && t.Spec.Stored.Saved && t.Paused == nil && t.ResumeFor == 0 && t.State < Running && !t.SavedWhileRunning()
}

// IsResuming reports whether a sandbox has been resumed, but does not run yet.
func (t *Task) IsResuming() bool { return t.Saved != nil && t.ResumeFor > 0 }

// NotesResume reports whether a resume has an effect on a sandbox that is not paused: it keeps other callers from
// withdrawing their resume, or cancels a wanted pause.
func (t *Task) NotesResume() bool { return t.PauseWanted || t.IsResuming() && len(t.ResumeTickets) > 0 }

// PausesAtDeadline reports whether the task has a container that is to be saved at its deadline.
func (t *Task) PausesAtDeadline() bool {
	return t.StopAs == "" && (t.Spec.PauseAtDeadline && t.Live() != nil || PausesByDefault(t) && t.State == Running)
}

// ResumesOnCall reports whether the task is paused, and a call into it resumes it. Before log version 9, a loss left
// no Rollback. Such a sandbox needs an explicit resume, because its owner would otherwise not notice the loss.
func (t *Task) ResumesOnCall() bool {
	return t.Paused != nil && t.Spec.AutoResume && (t.Paused.Cause != PauseLost || t.Rollback != nil)
}

// NeedsResume reports whether calls into the task fail until it is resumed explicitly.
func (t *Task) NeedsResume() bool { return t.Paused != nil && !t.ResumesOnCall() }

// PauseAllowance returns how long a sandbox may run beyond its deadline while it cannot be paused. It depends on
// the run limit, so that a pause that is made to fail is no way round a ceiling.
func (s *Spec) PauseAllowance() time.Duration {
	if !s.PauseAtDeadline && !s.PauseByDefault {
		return 0
	}
	return min(max(s.Timeouts.Run, 5*time.Minute), time.Hour)
}

// FromSaved returns the spec with which a sandbox starts from saved files. The files of its request are among those, and
// must not be written again.
func (s Spec) FromSaved(digest, platform string) Spec {
	s.Stored, s.Pull = StoredImage{Digest: digest, Platform: platform, Saved: true}, ""
	s.Files, s.FilesTar, s.FilesTarSize, s.AwaitFiles, s.CreateOutputs = nil, nil, 0, false, false
	return s
}
