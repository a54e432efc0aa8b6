package state

import (
	"fmt"

	"ecs/internal/access"
	"ecs/internal/task"
)

// occupied is how much of the queue is taken, by all owners and by one.
type occupied struct {
	Counts
	owner      string
	own        Waiting
	limits     Limits
	logVersion uint32
}

func (c *change) occupied(owner string) occupied {
	own := c.waitingOf(owner)
	return occupied{Counts: c.counts, owner: owner, own: own, limits: c.limits, logVersion: c.logVersion}
}

// Full returns the refusal that a new task gets because too many tasks wait, or nil. quota
// is as in Submit. A full queue is no reason to refuse an owner without waiting tasks,
// because that owner's task may be placed at once while the tasks of others wait.
func (s *Store) Full(t *task.Task, quota int) error {
	sn := s.Snapshot()
	o := occupied{Counts: sn.counts, owner: t.Owner, own: sn.WaitingOf(t.Owner), limits: s.limits, logVersion: sn.LogVersion()}
	if err := o.refuseRetries(quota); err != nil || o.own.Tasks == 0 {
		return err
	}
	for first := range sn.Pending() {
		if sn.Uncertain(first) {
			return nil // it may be held back, and the new task placed before it
		}
		break
	}
	return o.refuseWaiting(t, quota)
}

// refuseRetries refuses every new task if too many tasks back off before a retry. All owners
// share that limit, so the quota also keeps one owner from filling it with failed tasks.
func (o *occupied) refuseRetries(quota int) error {
	if o.BackingOff >= o.limits.MaxPending || o.BackingOffBytes >= o.limits.MaxPendingBytes {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("%d tasks back off before a retry already, which is the limit", o.BackingOff)}
	}
	if quota <= 0 {
		return nil
	}
	failed, size := o.own.Failed, o.own.FailedBytes
	if o.logVersion < logVersionFailedQuota {
		failed, size = o.own.BackingOff, o.own.BackingOffBytes
	}
	if failed >= quota || size >= o.limits.MaxPendingBytes/2 {
		return &task.Error{Code: task.CodeQuota, Message: fmt.Sprintf("%s has %d failed tasks (%d MiB) waiting for a retry, which is its limit", access.OwnerText(o.owner), failed, size>>20)}
	}
	return nil
}

// refuseWaiting refuses a task that would have to wait for a node if too many tasks do so
// already, or too many of its owner.
func (o *occupied) refuseWaiting(t *task.Task, quota int) error {
	if o.Pending >= o.limits.MaxPending {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("%d tasks wait for a node already, which is the limit", o.Pending)}
	}
	if o.PendingBytes+Size(t) > o.limits.MaxPendingBytes {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("the tasks that wait for a node use %d MiB already, which is the limit", o.PendingBytes>>20)}
	}
	if quota <= 0 {
		return nil
	}
	if o.own.Tasks >= quota {
		return &task.Error{Code: task.CodeQuota, Message: fmt.Sprintf("%s has %d tasks waiting for a node, which is its limit", access.OwnerText(o.owner), o.own.Tasks)}
	}
	if most := o.limits.MaxPendingBytes / 2; o.own.Bytes+Size(t) > most {
		return &task.Error{Code: task.CodeQuota, Message: fmt.Sprintf("the waiting tasks of %s use %d MiB, of at most %d MiB", access.OwnerText(o.owner), o.own.Bytes>>20, most>>20)}
	}
	return nil
}

// Departures are tasks of one owner that stopped waiting for a node, or for a retry.
type Departures struct {
	Owner   string
	Retries bool
	Tasks   int
}

// Departed returns the tasks that stopped waiting in the last log entry. It is not part
// of the replicated state, but tells how fast the queue moves.
func (sn *Snapshot) Departed() []Departures { return sn.departed }

// depart counts a task that stopped waiting.
func (c *change) depart(t *task.Task) {
	if n := len(c.departed); n > 0 && c.departed[n-1].Owner == t.Owner && c.departed[n-1].Retries == t.BackingOff {
		c.departed[n-1].Tasks++
		return
	}
	c.departed = append(c.departed, Departures{Owner: t.Owner, Retries: t.BackingOff, Tasks: 1})
}
