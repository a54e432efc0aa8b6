package check

import (
	"cmp"
	"slices"
	"time"
)

const (
	settleWithin = 60 * time.Second // L1, in addition to the task's own duration
	writeWithin  = 10 * time.Second // L2
	// replaceWithin is the limit of L3: lease, margin and 2 s. It starts with the fault
	// or, if later, when the last leader was certainly elected, because a new leader
	// waits for the full lease.
	replaceWithin = lease + margin + 2*time.Second
	// electedWithin is how long after a fault that may change the leader the next one is
	// elected: an election takes up to 3 s, and a returning node may cause another.
	electedWithin = 5 * time.Second
	// heartbeat is the interval in which an agent's lease is renewed, with some reserve.
	heartbeat = 1500 * time.Millisecond
)

// liveness checks that everything happens within its limit: L1 to L6, and S17.
func (r *report) liveness(h *History) {
	if h.Settled == 0 {
		r.add("L1", "not every accepted task has finished")
	}
	for _, t := range firstFinals(h) {
		if by := h.Healed + settleWithin + takes(h.Tasks[t.Key]); t.State == finished && h.when(t.Finished) > by {
			r.add("L1", "task %s ended at %s, want by %s: the last fault was repaired at %s", t.ID, h.when(t.Finished), by, h.Healed)
		}
	}
	if h.Batches == nil && h.Sandboxes == nil { // the clients of these submit too seldom
		r.writes(h)
	}
	for _, node := range sorted(h.Members) {
		if got := h.Members[node]; got != h.Nodes {
			r.add("L4", "gossip of %s knows %d nodes, want %d", node, got, h.Nodes)
		}
	}
	for _, left := range h.Left {
		r.add("L5", "left behind: %s", left)
	}
	for _, name := range sorted(h.After) {
		// A process may use more for things that happen occasionally, but not for those
		// that happened a thousand times.
		if before, after := h.Before[name], h.After[name]; after > 2*before+50 {
			r.add("S17", "%s: %d before the work, %d after it", name, before, after)
		}
	}
	for i := 1; i < len(h.QuietTerms); i++ {
		if h.QuietTerms[i] != h.QuietTerms[0] {
			r.add("L6", "the leader's term went from %d to %d without a fault", h.QuietTerms[0], h.QuietTerms[i])
		}
	}
	for _, op := range h.Ops {
		if op.Quiet && (op.Result == Failed || op.Result == Unknown) {
			r.add("L6", "%s through %s without a fault: %s", op.Kind, op.Node, op.Result)
		}
	}
}

// takes returns how long a task may take after the last fault: until an attempt without
// contact is given up, then all runs that its program may have, with the pauses between
// them, which double and may be half as long again.
func takes(t Task) time.Duration {
	pauses, next := time.Duration(0), t.Backoff
	for range t.Program {
		pauses += next + next/2
		next *= 2
	}
	return max(lease, t.Lease) + margin + time.Duration(1+t.Program)*(t.Start+t.Length) + pauses
}

// SettleWithin returns the longest time after the last fault in which some tasks may
// finish.
func SettleWithin(tasks map[string]Task) time.Duration {
	most := time.Duration(0)
	for _, t := range tasks {
		most = max(most, takes(t))
	}
	return settleWithin + most
}

// writes checks L2: while clients submit continuously, the time without an accepted
// submission is limited.
func (r *report) writes(h *History) {
	last := h.Began
	for _, op := range sortedByReturn(h.Ops) {
		if op.Kind != Submit || op.Result != OK || op.Return > h.Healed {
			continue // repeated requests are included: they are decided in the log too
		}
		if gap := op.Return - last; gap > writeWithin {
			r.add("L2", "no submission was accepted for %s until %s", gap, op.Return)
		}
		last = op.Return
	}
	if gap := h.Healed - last; gap > writeWithin {
		r.add("L2", "no submission was accepted for %s until the end of the faults", gap)
	}
}

// Replaced returns the number of attempts on lost agents for which L3 could be checked.
func Replaced(h *History) int { return new(report).replaced(h) }

// replaced checks L3 for the agents that were gone for longer than its limit: their
// attempts, if they have the usual lease, must be given up in time, and the next ones
// must start. It returns the number of attempts that could be checked.
func (r *report) replaced(h *History) (judged int) {
	records := firstFinals(h)
	begun := make(map[string]map[int]time.Duration) // by task and attempt
	for _, l := range h.Lives {
		if begun[l.Task] == nil {
			begun[l.Task] = make(map[int]time.Duration)
		}
		if first, known := begun[l.Task][l.Attempt]; !known || l.First < first {
			begun[l.Task][l.Attempt] = l.First
		}
	}
	for _, f := range h.Faults {
		if f.Kind != AgentGone {
			continue
		}
		by := countedFrom(h, f.Begin) + replaceWithin
		if f.End < by {
			continue // the agent came back: it may have reported itself what had ended
		}
		for _, l := range h.Lives {
			if l.Node != f.Target || l.First > f.Begin || l.Last < f.Begin {
				continue
			}
			t, known := records[l.Task]
			want := h.Tasks[t.Key]
			if known && want.AtMostOnce && l.Last > f.Begin+heartbeat && r.onceLost(h, f, t, want) { // it had not ended before the kill
				judged++
			}
			if !known || l.Attempt >= len(t.Attempts) || want.Lease > lease {
				continue
			}
			next := t.Attempts[l.Attempt]
			by := by + want.Start + lossPause(t.Attempts[:l.Attempt])
			if next.Node != f.Target && troubled(h, next.Node, f.Begin, by) {
				continue // if it started late or not at all, another fault caused that
			}
			first, lived := begun[l.Task][next.Number]
			switch {
			case lived && first > by:
				r.add("L3", "task %s: its agent %s was gone from %s, its next attempt began at %s, want by %s", l.Task, f.Target, f.Begin, first, by)
			case !lived && next.Outcome != cancelled:
				r.add("L3", "task %s: its agent %s was gone from %s, its next attempt on %s never began", l.Task, f.Target, f.Begin, next.Node)
			}
			judged++
		}
	}
	return judged
}

// onceLost checks that an at-most-once task on a lost agent ended as lost, soon after its
// own lease. It reports whether that could be checked.
func (r *report) onceLost(h *History, f Fault, t Record, want Task) bool {
	after, by := f.Begin-heartbeat+want.Lease, countedFrom(h, f.Begin)+max(lease, want.Lease)+margin+2*time.Second
	if f.End < by || t.Outcome == cancelled {
		return false
	}
	ended := h.when(t.Finished)
	if t.Outcome != nodeLost || ended < after || ended > by {
		r.add("L3", "at-most-once task %s: its agent %s was gone from %s, it ended as %s at %s, want %s between %s and %s", t.ID, f.Target, f.Begin,
			t.Outcome, ended, nodeLost, after, by)
	}
	return true
}

// lossPause returns the longest backoff of a task that has lost attempts: none after the
// first, then 1.5 s, doubled each time up to 45 s.
func lossPause(attempts []Attempt) time.Duration {
	lost := 0
	for _, a := range attempts {
		if infrastructure(a.Outcome) && !a.PassedOn {
			lost++
		}
	}
	if lost < 2 {
		return 0
	}
	return min(1500*time.Millisecond<<(lost-2), 45*time.Second)
}

// countedFrom returns the latest time from which the leader measures the absence of an
// agent that was lost at gone.
func countedFrom(h *History, gone time.Duration) time.Duration {
	var faults []Fault
	for _, f := range h.Faults {
		if f.Leader {
			faults = append(faults, f)
		}
	}
	slices.SortFunc(faults, func(a, b Fault) int { return cmp.Compare(a.Begin, b.Begin) })
	from := gone
	for _, f := range faults {
		if f.Begin < from+replaceWithin && f.End+electedWithin > from {
			from = f.End + electedWithin
		}
	}
	return from
}

// troubled reports whether a node had another fault between two times, or had not
// recovered from one.
func troubled(h *History, node string, from, to time.Duration) bool {
	for _, f := range h.Faults {
		if f.Target == node && f.Begin < to && f.End+lease > from {
			return true
		}
	}
	return false
}

// AgentGone is the kind of a fault that kills an agent for longer than its lease.
const AgentGone = "kill an agent for a long time"
