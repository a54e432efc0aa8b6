package tunnel

import (
	"cmp"
	"fmt"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
)

// NotRunning says why a task's container is gone. t is nil if the task has been deleted.
func (s *Dialer) NotRunning(id task.ID, t *task.Task) *api.Problem {
	var detail, reason string
	switch {
	case t == nil:
		detail = "the task has finished, so its container is gone"
	case t.State == task.Finished && task.IsUnclaimedReason(t.Result.Reason): // it may list no attempt
		detail = t.Result.Reason + "; it has ended (node_lost), so submit a new task"
	case t.State == task.Finished && t.Result.Outcome == task.NodeLost:
		detail = s.howLost(lastEnded(t)) + ", so the task has ended (node_lost), and its files and processes are gone; submit a new task"
	case t.State == task.Finished && t.Result.Outcome == task.Exited && t.Result.HasExit:
		detail, reason = fmt.Sprintf("the task has finished, because its program has exited with the code %d, so its container is gone", t.Result.ExitCode), t.Result.Reason
	case t.State == task.Finished:
		detail, reason = fmt.Sprintf("the task has finished with the outcome %s, so its container is gone", t.Result.Outcome), t.Result.Reason
	case t.StopAs != "":
		detail, reason = fmt.Sprintf("the task is being stopped with the outcome %s", t.StopAs), t.StopReason
	case t.Paused != nil && t.Paused.Cause == task.PauseLost:
		return &api.Problem{Code: api.CodePaused, Task: string(id), Detail: state.ErrPaused(t).Error()}
	case t.Rollback != nil && t.Rollback.Attempt == lastEnded(t).Number && !s.agentLeaves(t):
		return &api.Problem{Code: api.CodeRestarted, Task: string(id), Detail: t.Rollback.Explain()}
	case lastEnded(t).Outcome == task.Paused && !s.agentLeaves(t):
		why := lastEnded(t).Reason
		if task.PausedUnasked(t) { // The caller may not know that a sandbox can be resumed.
			why = state.ErrPaused(t).Error()
		}
		return &api.Problem{Code: api.CodeRestarted, Task: string(id), Detail: "the processes of the sandbox have ended, and its files are kept: " + why}
	case s.agentLeaves(t) && t.Saved != nil:
		detail = s.departure(t.Live()) + ", which ends the task's container; the sandbox keeps the files that were last saved"
	case s.agentLeaves(t):
		detail = s.departure(t.Live()) + ", which ends the task's container, and its files and processes with it"
	default:
		detail = "the task's container has ended, and its files and processes with it; the task is run again in a new one"
		if a := lastEnded(t); a.Outcome == task.NodeLost {
			detail = s.howLost(a) + ", so " + detail
		}
	}
	if reason != "" {
		detail += ": " + reason
	}
	return &api.Problem{Code: api.CodeNotRunning, Task: string(id), Detail: detail}
}

// beingPaused reports whether the files of a task's live attempt have been saved for a pause or a move, so that its end is probably near.
func (s *Dialer) beingPaused(t *task.Task) bool {
	now := s.State.Snapshot().Task(t.ID)
	return now != nil && now.Saved != nil && !now.Saved.Running && now.Saved.Attempt == t.LastAttempt()
}

// agentLeaves reports whether the agent of a task's live attempt has begun to end its tasks. They count as running
// until it has handed its output over, which may take minutes.
func (s *Dialer) agentLeaves(t *task.Task) bool {
	if t.Live() == nil {
		return false
	}
	n := s.State.Snapshot().Node(t.Live().Node)
	return n != nil && n.IsLeaving()
}

// departures maps the reason that a leaving agent has announced to the explanation for the task's owner.
var departures = map[string]string{
	task.LeavingStopped:   "the agent on the task's machine was stopped",
	task.LeavingForGood:   "the task's machine was taken out of the cluster",
	task.LeavingPreempted: "the task's machine was preempted, or switched off by its provider",
}

// departure says why an agent has ended an attempt. The node's record keeps the reason until the agent starts again. A
// leaving agent may register once more if a heartbeat was in flight, and that registration does not count as a restart.
func (s *Dialer) departure(a *task.Attempt) string {
	var known string
	if n := s.State.Snapshot().Node(a.Node); n != nil && (n.Epoch == a.Epoch || n.RegisteredAt.Sub(a.EndedAt) < time.Second) {
		known = departures[n.Unfit]
	}
	return cmp.Or(known, "the agent on the task's machine was stopped or has left the cluster")
}

// howLost says what has happened to an attempt with the outcome NodeLost.
func (s *Dialer) howLost(a *task.Attempt) string {
	switch a.Reason {
	case task.LeftReason(a.Node):
		return s.departure(a)
	case task.RecoveredReason, task.UnclaimedReason, task.UnclaimedProgramReason:
		return a.Reason
	case task.CameBackReason:
		return "the task's machine was restarted, or its agent was away for longer than the task's lease"
	}
	return "the task's machine was lost"
}

// lastEnded returns the newest attempt that has ended, or an empty one.
func lastEnded(t *task.Task) *task.Attempt {
	for i := len(t.Attempts) - 1; i >= 0; i-- {
		if t.Attempts[i].Outcome != "" {
			return &t.Attempts[i]
		}
	}
	return &task.Attempt{}
}
