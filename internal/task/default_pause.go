package task

import (
	"cmp"
	"time"
)

// This file has the rules for sandboxes with Spec.PauseByDefault. Nobody has asked for their pause, so it must cost
// little: they run on any node, are saved only once, and are kept only for their retention.

// PausesByDefault reports whether a sandbox whose owner has not chosen what happens at its deadline is paused then, and
// at its idle timeout. Output files and a webhook need the end of the sandbox, so it ends if it has either. But it is
// paused all the same if its end would delete the files of an earlier pause.
func PausesByDefault(t *Task) bool {
	return t.Spec.PauseByDefault && (len(t.Spec.Outputs) == 0 && len(t.Webhook) == 0 || KeepsEarlierPause(t))
}

// KeepsEarlierPause reports whether the saved files of a sandbox with Spec.PauseByDefault outlive its deadline even if
// it cannot be saved again.
func KeepsEarlierPause(t *Task) bool { return t.Spec.PauseByDefault && t.Saved.PausedFor() != "" }

// PausedUnasked reports whether a sandbox with Spec.PauseByDefault is paused, although no caller has asked for that.
// Its owner may have expected its end instead, so nothing should wait for that any longer.
func PausedUnasked(t *Task) bool {
	return t.Spec.PauseByDefault && t.Paused != nil && t.Paused.Cause != PauseRequested
}

// PausedFor returns PauseRequested if a sandbox with Spec.PauseByDefault was ever paused on request. Otherwise it
// returns the cause of the last pause, or "" if there was none. s may be nil.
func (s *Saved) PausedFor() PauseCause {
	switch {
	case s == nil:
		return ""
	case s.Cause == "", s.Cause == PauseMove, s.EarlierPause == PauseRequested:
		return s.EarlierPause
	}
	return s.Cause
}

// PausedTimeout returns for how long a sandbox may stay paused. If it was ever paused on request, a later pause by
// default does not shorten that time.
func PausedTimeout(t *Task) time.Duration {
	usual := DefaultPaused
	switch {
	case !t.Spec.PauseByDefault:
	case t.Saved.PausedFor() == PauseRequested:
		usual = max(DefaultPaused, t.Spec.Retention)
	default:
		usual = t.Spec.Retention
	}
	return cmp.Or(t.Spec.Timeouts.Paused, usual)
}
