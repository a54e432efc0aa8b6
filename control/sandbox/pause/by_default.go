package pause

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// This file has what is special about the pauses that nobody has asked for; see task.PausesByDefault.

const (
	// allDefaultPauses limits the concurrent pauses by default, across all owners. They have a pool of their own, so
	// that no other pause waits behind a crowd of forgotten sandboxes.
	allDefaultPauses = 16
	// recentUse is the longest time since its last call for which a sandbox that cannot be saved counts as in use.
	recentUse = 15 * time.Minute
	// forgottenAllowance replaces task.Spec.PauseAllowance for a sandbox that is not in use, so that it does not keep
	// other tasks waiting during an outage. The last try begins up to a minute later.
	forgottenAllowance = 4 * time.Minute
	// tryLingers is how long after a failed try to pause a sandbox its agent may still count that try as use.
	tryLingers = 2 * time.Second
)

const cannotSave = "its agent cannot save files, which needs root"

// turns limits the concurrent pauses at deadlines, or those at idle timeouts.
type turns struct{ asked, byDefault *shares.Pool }

func newTurns() turns {
	return turns{asked: shares.NewPool(allPauses), byDefault: shares.NewPool(allDefaultPauses)}
}

// of returns the pool in which the pause of a sandbox waits.
func (p turns) of(t *task.Task) *shares.Pool {
	if task.PausesByDefault(t) {
		return p.byDefault
	}
	return p.asked
}

// pauseAutomatically is pauseUnused for a sandbox that has reached its deadline or its idle timeout.
func (s *Service) pauseAutomatically(ctx context.Context, t *task.Task, cause task.PauseCause,
	unusedFor time.Duration) error {
	if !task.PausesByDefault(t) {
		_, err := s.pauseUnused(ctx, t, cause, unusedFor)
		return err
	}
	if err := s.permitDefault(t); err != nil {
		s.noteError(ctx, t, Reason(err))
		return err
	}
	unasked := *s
	unasked.Committer = s.Committer.Unasked(s.Room)
	_, err := unasked.pauseUnused(ctx, t, cause, unusedFor)
	return err
}

// pauseWithinQuota pauses a sandbox at its deadline whose files do not fit into the room for pauses by default. They
// count towards its owner's stored bytes instead.
func (s *Service) pauseWithinQuota(ctx context.Context, t *task.Task, unusedFor time.Duration) error {
	sparing := *s
	sparing.sparesQuota = true
	_, err := sparing.pauseUnused(ctx, t, task.PauseDeadline, unusedFor)
	return err
}

// storesMuchWithoutQuota reports whether an owner without a quota stores as much as the room for pauses by default holds.
// Nothing else would keep its forgotten sandboxes with a background process from filling the store.
func (s *Service) storesMuchWithoutQuota(owner string) bool {
	sn := s.State.Snapshot()
	quota := sn.CeilingsOf(owner)
	return (quota == nil || quota.Stored <= 0) && sn.StoredBy(owner) >= s.Room.Size()
}

// permitQuota returns an error if pauseWithinQuota would leave an owner too little of its quota.
func (s *Service) permitQuota(t *task.Task) error {
	if !s.sparesQuota || spareQuota(s.State.Snapshot(), t) == nil {
		return nil
	}
	return &task.Error{Code: task.CodeForbidden, Message: fmt.Sprintf(
		"its files fit neither into the room for pauses by default (max_default_pauses) nor into three quarters of "+
			"the quota of %s on stored bytes; `ecsctl pause` may use the whole quota", access.OwnerText(t.Owner))}
}

// permitDefault returns an error if it is known beforehand that a running sandbox cannot be paused by default.
func (s *Service) permitDefault(t *task.Task) error {
	if !maySave(s.State.Snapshot(), t) {
		return &task.Error{Code: task.CodeForbidden, Message: cannotSave}
	}
	return s.Room.Check(t.Owner)
}

// maySave reports whether the node of a task can save it, or whether any node can if the task has none.
func maySave(sn *state.Snapshot, t *task.Task) bool {
	saves := func(n *task.Node) bool { return n == nil || n.Attributes[task.AttributePause] == "true" }
	if live := t.Live(); live != nil {
		return saves(sn.Node(live.Node))
	}
	unknown := true // A cluster without nodes may still get some.
	for n := range sn.Nodes() {
		if saves(n) {
			return true
		}
		unknown = false
	}
	return unknown
}

// isFinal reports whether a pause has failed for a reason that does not pass by itself, unlike an outage.
// task.CodeCannotCommit is not among those, because it also stands for a broken stream and for a copy that took too long.
func isFinal(err error) bool {
	final := []task.Code{task.CodeForbidden, task.CodeTooMany, task.CodeTooLarge, task.CodeNoStore, task.CodeInvalidImage}
	refused, ok := errors.AsType[*task.Error](err)
	return ok && slices.Contains(final, refused.Code)
}

// usage is what the tries to pause one overdue sandbox have learnt about its use.
type usage struct {
	attended bool
	worked   bool
	lastTry  time.Time // when the last try has ended
}

// isUnattended reports whether a sandbox has seemed forgotten at the first try, and has had no call since. A try counts
// as use itself, so only the time between two tries can show a call.
func (s *Service) isUnattended(ctx context.Context, t *task.Task, use *usage) bool {
	switch {
	case use.lastTry.IsZero():
		use.attended = !s.seemsForgotten(ctx, t)
	case !use.attended:
		untried := time.Since(use.lastTry)
		unused, err := s.Agents.Unused(ctx, t)
		use.attended = err == nil && unused < untried-tryLingers
	}
	return !use.attended
}

// hasWorked reports whether a sandbox that could be saved may have had processes of its user at any try. Those that have
// ended since may have left their results in its files.
func (s *Service) hasWorked(ctx context.Context, t *task.Task, use *usage) bool {
	use.worked = use.worked || maySave(s.State.Snapshot(), t) && s.HasWork(ctx, t)
	return use.worked
}

// wasAskedToPause reports whether somebody has shown that they want to keep a sandbox.
func wasAskedToPause(t *task.Task) bool {
	return t.PauseWanted || t.Saved.PausedFor() == task.PauseRequested
}

// seemsForgotten reports whether a sandbox would only keep its node from other tasks if its pause fails. That is not so
// if somebody has asked for a pause of it, or may have called it recently.
func (s *Service) seemsForgotten(ctx context.Context, t *task.Task) bool {
	if !maySave(s.State.Snapshot(), t) {
		return true
	}
	if wasAskedToPause(t) {
		return false
	}
	unused, err := s.Agents.Unused(ctx, t)
	return err == nil && unused >= min(recentUse, t.Spec.Timeouts.Total/4)
}

// StartWarning tells the submitter of a sandbox that the default is unlikely to keep its files, and is otherwise "".
// The request must not have chosen what happens at the deadline.
func (s *Service) StartWarning(t *task.Task) string {
	const (
		lost   = "the sandbox and its files will be deleted at its deadline, because "
		silent = ", and on_deadline end (--on-deadline end) turns this warning off"
	)
	switch {
	case t.Ending() || t.Paused != nil:
		return ""
	case task.PausesByDefault(t):
		return s.Warning(t)
	case t.Spec.PauseByDefault:
		return lost + "its output files or its webhook need its end; on_deadline pause (--on-deadline pause) keeps it" +
			silent
	case s.State.Snapshot().LogVersion() < state.LogVersionDefaultPauses && s.Committer.Images.Ready() == nil:
		return lost + "the cluster's upgrade is not finalized; on_deadline pause (--on-deadline pause) keeps it" + silent
	}
	return lost + "the cluster has no object store; an admin can add one with `ecsctl cluster set object_store=URL`" +
		silent
}

// Warning tells the users of a sandbox that its pause by default is likely to fail, and is otherwise "". The text has
// no figures, so that clients can tell whether they have shown it before.
func (s *Service) Warning(t *task.Task) string {
	switch {
	case !task.PausesByDefault(t) || t.Ending() || t.Paused != nil:
		return ""
	case !maySave(s.State.Snapshot(), t):
		return fmt.Sprintf("the sandbox %s will lose its files at its deadline, because %s; "+
			"copy them out before then", t.ID, cannotSave)
	case s.Room.IsLow(t.Owner):
		return fmt.Sprintf("the sandbox %s may lose its files at its deadline, because %s has little room left for "+
			"sandboxes that are paused by default; `ecsctl pause` before then keeps them, "+
			"and `ecsctl kill` of a paused sandbox frees room", t.ID, access.OwnerText(t.Owner))
	}
	return ""
}
