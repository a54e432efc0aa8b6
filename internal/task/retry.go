package task

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"slices"
	"time"
)

// In RetryExitCodes these codes stand for outcomes that have no exit code. Shells and
// `ecsctl run` use the same ones.
const (
	ExitTimedOut  = 124
	ExitOOMKilled = 137
)

// longestPause is the limit up to which pauses double, unless the first one is longer.
const longestPause = 5 * time.Minute

// LongestInfrastructurePause limits InfrastructurePause, without its random part.
const LongestInfrastructurePause = 30 * time.Second

// ProgramFailed reports whether a result counts as a failure of the program that may be retried. The exit
// code must not be 0, and must be in RetryExitCodes if that is set. A program that exceeded its memory,
// time or disk would probably do so again, so it is retried only if RetryExitCodes contains ExitOOMKilled,
// ExitTimedOut or 137 respectively. A program that could not be started is never retried.
func (s *Spec) ProgramFailed(r *Result) bool {
	switch r.Outcome {
	case Exited:
		if len(s.RetryExitCodes) == 0 {
			return r.HasExit && r.ExitCode != 0 && r.Exceeded == ""
		}
		return r.HasExit && slices.Contains(s.RetryExitCodes, r.ExitCode)
	case OOMKilled:
		return slices.Contains(s.RetryExitCodes, ExitOOMKilled)
	case TimedOut:
		return slices.Contains(s.RetryExitCodes, ExitTimedOut)
	}
	return false
}

// RetriesAfterLoss reports whether the task allows any retry after an attempt that the infrastructure has failed.
func (s *Spec) RetriesAfterLoss() bool {
	return s.Delivery != AtMostOnce && s.InfrastructureRetries > 0
}

// Pause returns how long a task waits before its program is run again after the given
// number of failures: RetryBackoff, doubled each time up to five minutes (or
// RetryBackoff, if that is more), plus up to half of that as jitter. The jitter is
// derived from the task's id, so that tasks that failed together do not return together,
// and every replica computes the same value.
func (s *Spec) Pause(id ID, failures int) time.Duration {
	return pause(s.RetryBackoff, max(longestPause, s.RetryBackoff), id, failures)
}

// InfrastructurePause returns how long a task waits after the given number of its
// attempts were lost to infrastructure failures. The first repetition comes at once,
// because it avoids the failed node. Further pauses are like Pause, but limited by
// LongestInfrastructurePause. They prevent an engine that keeps failing from using up all
// attempts within seconds.
func (s *Spec) InfrastructurePause(id ID, lost int) time.Duration {
	if lost < 2 {
		return 0
	}
	first := cmp.Or(s.RetryBackoff, DefaultBackoff)
	return pause(first, LongestInfrastructurePause, id, lost-1)
}

func pause(first, most time.Duration, id ID, failures int) time.Duration {
	p := first
	for range failures - 1 {
		if p >= most {
			break
		}
		p *= 2
	}
	p = min(p, most)
	h := fnv.New64a()
	_, _ = h.Write(binary.AppendUvarint([]byte(id), uint64(max(0, failures)))) // Write of a hash never fails
	return p + time.Duration(h.Sum64()%uint64(p/2+1))
}

// Failures returns the number of attempts that ended without being the task's last: those
// lost to infrastructure and those whose program failed. Those that were passed on are neither.
func (t *Task) Failures() (infrastructure, program int) {
	for i := range t.Attempts {
		switch o := t.Attempts[i].Outcome; {
		case o == "", t.Attempts[i].PassedOn:
		case o.Infrastructure():
			infrastructure++
		default:
			program++
		}
	}
	return infrastructure, program
}

// leftCluster ends the reason of an attempt whose agent left the cluster in order. It is part
// of stored records, so it must never change.
const leftCluster = " left the cluster"

// LeftReason is the reason of the attempts that an agent had not finished when it left the
// cluster in order.
func LeftReason(node NodeID) string { return "node " + string(node) + leftCluster }

// CameBackReason is the reason of the attempts that an agent no longer had when it registered again.
const CameBackReason = "the node came back without it"

// Moved returns how many of the attempts lost to infrastructure ended because their agent
// left the cluster in order, as before an upgrade or a preemption. These cost no retries.
func (t *Task) Moved() int {
	n := 0
	for i := range t.Attempts {
		if a := &t.Attempts[i]; a.Outcome == NodeLost && a.Reason == LeftReason(a.Node) {
			n++
		}
	}
	return n
}

// StoreFailedReason is the reason of an item's attempt that has waited in vain for the object store. It is part of stored
// records, so it must never change.
const StoreFailedReason = "the object store did not accept its result in time, and its agent had no room for it"

// maxStoreWaits covers an outage of at least a day, because each wait takes 10 minutes or more. Without a limit, an item
// whose result the store never accepts would run for ever.
const maxStoreWaits = 144

// StoreWaits returns how many attempts have ended with StoreFailedReason, up to maxStoreWaits. These cost no retries.
func (t *Task) StoreWaits() int {
	n := 0
	for i := range t.Attempts {
		if a := &t.Attempts[i]; a.Outcome == Interrupted && a.Reason == StoreFailedReason {
			n++
		}
	}
	return min(n, maxStoreWaits)
}

// RetryAt returns when a task that is backing off may be placed again.
func (t *Task) RetryAt() time.Time {
	if !t.BackingOff || len(t.Attempts) == 0 {
		return time.Time{}
	}
	return t.Attempts[len(t.Attempts)-1].RetryAt
}

// LeaseMargin is how long the leader waits after a lease has ended before it may place
// the next attempt. It covers the time that an engine needs to end a program.
const LeaseMargin = 2 * time.Second
