package state

import (
	"fmt"

	"ecs/internal/access"
	"ecs/internal/shares"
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

// fits reports whether the owner may take n more of a pool. limit is what an owner gets if it is alone,
// used is what all owners hold, and held is what this one holds.
func (o *occupied) fits(limit, used, held, n int64) bool {
	if o.logVersion < logVersionFairQueue {
		return used+n <= limit
	}
	return shares.Allows(2*limit, used, held, n)
}

// QueueHasSpace reports whether a queue with the default limits can take another task of an owner, after
// the number of tasks that are about to be added.
func (sn *Snapshot) QueueHasSpace(owner string, added int) bool {
	o := occupied{Counts: sn.counts, own: sn.WaitingOf(owner), logVersion: sn.LogVersion()}
	return o.fits(DefaultMaxPending, int64(o.Pending), int64(o.own.Tasks), int64(added)+1) && o.fits(DefaultMaxPendingBytes, o.PendingBytes, o.own.Bytes, 1)
}

// refuseRetries refuses every new task of an owner who has too many tasks that back off before a retry.
func (o *occupied) refuseRetries(quota int) error {
	// Tasks that were accepted earlier can overfill this pool when they fail. That must not stop the
	// owners who hold less than a thousandth of it.
	fits := func(limit, used, held int64) bool { return o.fits(limit, min(used, 2*limit-limit/500), held, 1) }
	if !fits(int64(o.limits.MaxPending), int64(o.BackingOff), int64(o.own.BackingOff)) || !fits(o.limits.MaxPendingBytes, o.BackingOffBytes, o.own.BackingOffBytes) {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("%d tasks back off before a retry already, and %s has used its share with %d of them",
			o.BackingOff, access.OwnerText(o.owner), o.own.BackingOff)}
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
	if !o.fits(int64(o.limits.MaxPending), int64(o.Pending), int64(o.own.Tasks), 1) {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("%d tasks wait for a node already, and %s has used its share with %d of them",
			o.Pending, access.OwnerText(o.owner), o.own.Tasks)}
	}
	if !o.fits(o.limits.MaxPendingBytes, o.PendingBytes, o.own.Bytes, Size(t)) {
		return &task.Error{Code: task.CodeQueueFull, Message: fmt.Sprintf("the tasks that wait for a node use %d MiB already, and %s has used its share with %d MiB",
			o.PendingBytes>>20, access.OwnerText(o.owner), o.own.Bytes>>20)}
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
	if n := len(c.departed); n > 0 && c.departed[n-1].Owner == t.Owner && c.departed[n-1].Retries == t.Deferred() {
		c.departed[n-1].Tasks++
		return
	}
	c.departed = append(c.departed, Departures{Owner: t.Owner, Retries: t.Deferred(), Tasks: 1})
}
