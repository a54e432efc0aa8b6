package state

import (
	"fmt"

	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
)

// SetHosts replaces the list of an unfinished task that has task.NetworkHosts, if its owner's ceilings and
// shares of memory allow the new one. They always allow an empty list.
type SetHosts struct {
	Task  task.ID
	Owner string   // who asks; it must be the task's owner
	Hosts []string // in the spelling of package hostlist
	// After is the HostsVersion that the proposer has seen. With any other, the command is refused as stale,
	// because a delayed command could otherwise open a network that has been closed since.
	After uint64
	// ReplaceRules makes Rules the task's HeaderRules. It has no effect unless the task has an Authority.
	ReplaceRules bool
	Rules        []task.HeaderRule
}

func (cmd SetHosts) apply(c *change) Outcome {
	t := c.task(cmd.Task)
	switch {
	case t == nil || t.Owner != cmd.Owner:
		return refuse(task.CodeNotFound, "no such task")
	case t.Spec.Network != task.NetworkHosts: // this includes all tasks of log versions without this command
		return refuse(task.CodeBadRequest, "the task has no allowlist")
	case t.State == task.Finished:
		return Outcome{Err: ErrHostsFinal(t)}
	case t.Spec.HostsVersion != cmd.After:
		return refuse(task.CodeStale, "the task's allowlist has been changed meanwhile")
	}
	ceilings, _ := c.access.ceilings.Get([]byte(t.Owner))
	if name := ForbiddingHosts(ceilings, cmd.Hosts); name != "" {
		return refuse(task.CodeForbidden, fmt.Sprintf("the quotas of %s have just been changed, and the allowlist exceeds %s", access.OwnerText(t.Owner), name))
	}
	next := *t
	// A plain count would go back when a backup is restored, and the agent would then ignore the next lists.
	next.Spec.AllowHosts, next.Spec.HostsVersion = cmd.Hosts, max(cmd.After+1, uint64(max(0, wire.FromTime(c.now))))
	if cmd.ReplaceRules && t.Spec.Authority != "" {
		next.Spec.HeaderRules = cmd.Rules
	}
	if !c.mayGrow(t, Size(&next)-Size(t)) {
		return refuse(task.CodeTooMany, fmt.Sprintf("the waiting or saved tasks of %s use too much memory for a longer list: end some with `ecsctl kill`", access.OwnerText(t.Owner)))
	}
	c.useSaved(&next, 1)
	c.useSaved(t, -1)
	c.put(t, &next)
	return Outcome{Task: &next}
}

// ForbiddingHosts returns the name of a ceiling that forbids the new list of an existing task, or "". c may be nil.
func ForbiddingHosts(c *access.Ceilings, hosts []string) string {
	switch {
	case c == nil || len(hosts) == 0:
	case !InNetworks(c, task.NetworkHosts):
		return access.FieldNetworks
	case ForbiddenHost(c, hosts) != "":
		return access.FieldHosts
	}
	return ""
}

// mayGrow reports whether the owner's shares have room for so many more bytes of an unfinished task.
func (c *change) mayGrow(t *task.Task, bytes int64) bool {
	switch o := c.occupied(t.Owner); {
	case bytes <= 0:
	case t.Saved != nil && !c.images.hasRoom(t.Owner, bytes):
		return false
	case t.Deferred():
		return o.fits(o.limits.MaxPendingBytes, o.BackingOffBytes, o.own.BackingOffBytes, bytes)
	case t.State == task.Pending && t.Paused == nil:
		return o.fits(o.limits.MaxPendingBytes, o.PendingBytes, o.own.Bytes, bytes)
	}
	return true
}

// ErrHostsFinal refuses to change the list of hosts of a finished task.
func ErrHostsFinal(t *task.Task) error {
	return &task.Error{Code: task.CodeNotRunning, Task: t.ID,
		Message: fmt.Sprintf("the task has finished as %s, so its allowlist can't be changed; submit a new task", t.Result.Outcome)}
}
