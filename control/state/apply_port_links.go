package state

import "ecs/internal/task"

// RevokePortLinks ends all tokens that have been issued for the ports of a task. It leaves a finished task as it is.
type RevokePortLinks struct {
	Task task.ID
}

func (cmd RevokePortLinks) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	switch {
	case c.logVersion < LogVersionPortLinks:
		return Outcome{Err: ErrLogVersionPending("revoking links")}
	case t == nil || t.State == task.Finished:
		return Outcome{Task: t, Existed: true}
	}
	// A plain count would go back when a backup is restored, and the next revocation would then miss the newer tokens.
	next := *t
	next.LinksRevokedAt = c.nowAfter(t.LinksRevokedAt)
	c.put(t, &next)
	c.awaitBackup(ownerCause(t.Owner))
	return Outcome{Task: &next}
}
