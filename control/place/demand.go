package place

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"ecs/control/place/failedstart"
	"ecs/control/state"
	"ecs/internal/task"
)

// demandTasks and demandSizes limit the waiting tasks that Demand looks at, and their
// different sizes, so that it takes some milliseconds at most.
const demandTasks, demandSizes = 10_000, 500

// Demand returns how many more agents the cluster needs so that no task waits for capacity. The
// new agents are assumed to be as large as most present ones. Tasks that don't fit on such an
// agent are ignored. So are reserved nodes, and tasks that ask for a label, an isolation or
// exec that some agents lack, and tasks that wait for an outage of their image's source.
// Without any agent, the result is 1 as soon as a task waits. In a long queue,
// only the first demandTasks tasks and demandSizes sizes count, so the result may be too low.
//
// It packs the largest tasks first, into the free capacity of the present agents and then into
// new ones.
func Demand(sn *state.Snapshot, now time.Time) (agents int) {
	if sn.Counts().Pending == 0 {
		return 0
	}
	usual, bins := capacities(sn)
	if usual == (task.Capacity{}) {
		return 1
	}
	for _, w := range waiting(sn, usual, now) {
		bins, agents = w.pack(bins, usual, agents)
	}
	return agents
}

// bin is a number of agents with the same free capacity.
type bin struct {
	free   task.Capacity
	agents int
}

// capacities returns the most frequent capacity of the agents and the free capacity of those that
// accept all tasks.
func capacities(sn *state.Snapshot) (usual task.Capacity, bins []bin) {
	sizes, free := make(map[task.Capacity]int), make(map[task.Capacity]int)
	avoided := avoidedNodes(sn)
	for n := range sn.Nodes() {
		if n.Status == task.Left || n.Team() != "" {
			continue
		}
		size := task.Capacity{MilliCPU: n.Capacity.MilliCPU, Memory: n.Capacity.Memory, Pids: cmp.Or(n.Capacity.Pids, mostPids)}
		sizes[size]++
		if n.AcceptsTasks() && len(n.SetAside) == 0 && !avoided[n.ID] && n.Attempts < n.MaxTasks() {
			left := n.Free()
			left.Pids = max(size.Pids-n.Reserved.Pids, 0)
			free[left]++
		}
		if most := sizes[usual]; sizes[size] > most || sizes[size] == most && bigger(size, usual) > 0 {
			usual = size
		}
	}
	for f, n := range free {
		bins = append(bins, bin{f, n})
	}
	slices.SortFunc(bins, func(a, b bin) int { return bigger(a.free, b.free) }) // the fullest first
	return usual, bins
}

// avoidedNodes returns the nodes that have failed to start a waiting task, probably through no mistake of its caller.
func avoidedNodes(sn *state.Snapshot) map[task.NodeID]bool {
	avoided := make(map[task.NodeID]bool)
	for t := range firstPending(sn) {
		// A task that several nodes have failed would hardly start on a new one.
		if failed := t.PassedOn(); len(failed) > 0 && !slices.ContainsFunc(failed, func(a task.Attempt) bool { return a.Node != failed[0].Node || a.Outcome.LikelyMistake() }) {
			avoided[failed[0].Node] = true
		}
	}
	return avoided
}

// firstPending yields the first demandTasks waiting tasks.
func firstPending(sn *state.Snapshot) iter.Seq[*task.Task] {
	return func(yield func(*task.Task) bool) {
		seen := 0
		for t := range sn.Pending() {
			seen++
			if seen > demandTasks || !yield(t) {
				return
			}
		}
	}
}

func bigger(a, b task.Capacity) int {
	return cmp.Or(cmp.Compare(a.MilliCPU, b.MilliCPU), cmp.Compare(a.Memory, b.Memory), cmp.Compare(a.Pids, b.Pids))
}

// wanted is a number of waiting tasks that need the same resources.
type wanted struct {
	each  task.Capacity
	tasks int
}

// waiting returns the waiting tasks that fit on an empty agent of the usual size, those that
// need the largest part of it first.
func waiting(sn *state.Snapshot, usual task.Capacity, now time.Time) []wanted {
	counts, ceilings := make(map[task.Capacity]int), make(headroom)
	common, agent := make(common), newAgent(sn, usual)
	// Every control node reports the demand, but only the leader records failed starts. The outages are therefore
	// rebuilt from the snapshot.
	outages := failedstart.View{Memory: NewFailures(), Snapshot: sn, Now: now}
	outages.Memory.Restore(firstPending(sn), now)
	for t := range firstPending(sn) {
		wait, _ := outages.WaitOf(t)
		if wait.Shared || !common.has(sn, t) || !ceilings.take(sn, t) {
			continue
		}
		each := agent.Reserves(t.Spec.Resources)
		if agent.LargeEnough(t.Spec.Resources) && (counts[each] > 0 || len(counts) < demandSizes) {
			counts[each]++
		}
	}
	all := make([]wanted, 0, len(counts))
	for each, n := range counts {
		all = append(all, wanted{each, n})
	}
	part := func(w wanted) float64 {
		return max(float64(w.each.MilliCPU)/float64(usual.MilliCPU), float64(w.each.Memory)/float64(usual.Memory))
	}
	slices.SortFunc(all, func(a, b wanted) int { return cmp.Or(cmp.Compare(part(b), part(a)), bigger(b.each, a.each)) })
	return all
}

// newAgent returns an empty node of that size, which overbooks if all agents do that take tasks of any owner.
func newAgent(sn *state.Snapshot, size task.Capacity) *task.Node {
	for n := range sn.Nodes() {
		if n.AcceptsTasks() && n.Team() == "" && !n.Overbooks() {
			return &task.Node{Capacity: size}
		}
	}
	return &task.Node{Capacity: size, Attributes: map[string]string{task.AttributeOverbook: "true"}}
}

// common remembers which constraints and features all agents offer that are not reserved.
type common map[need]bool

// has reports whether a new agent, if it is like the others, has what a task asks for.
func (c common) has(sn *state.Snapshot, t *task.Task) bool {
	key := need{features: t.Features() &^ task.FeatureEgress, constraints: t.Spec.Placement.ConstraintsKey()}
	if all, known := c[key]; key == (need{}) || known || len(c) >= maxMisses {
		return all || key == need{}
	}
	c[key] = false
	for n := range sn.Nodes() {
		if n.Status != task.Left && n.Team() == "" && (n.Lacks(key.features) != 0 || n.Unmet(t.Spec.Placement.Constraints) != nil) {
			return false
		}
	}
	c[key] = true
	return true
}

// pack puts the tasks into the first bins with capacity, and into new agents when there are none.
func (w wanted) pack(bins []bin, usual task.Capacity, agents int) ([]bin, int) {
	for i := 0; i < len(bins) && w.tasks > 0; i++ {
		bins = w.fill(bins, i)
	}
	for w.tasks > 0 {
		more := (w.tasks + w.fitting(usual) - 1) / w.fitting(usual)
		agents += more
		bins = w.fill(append(bins, bin{usual, more}), len(bins))
	}
	return bins, agents
}

// fitting returns how many of the tasks fit into free.
func (w wanted) fitting(free task.Capacity) int {
	n := int64(w.tasks)
	if w.each.MilliCPU > 0 {
		n = min(n, free.MilliCPU/w.each.MilliCPU)
	}
	if w.each.Memory > 0 {
		n = min(n, free.Memory/w.each.Memory)
	}
	if w.each.Pids > 0 {
		n = min(n, free.Pids/w.each.Pids)
	}
	return int(max(n, 0))
}

// fill puts as many of the tasks as possible into the agents of a bin. Those that get fewer
// tasks than others become bins of their own.
func (w *wanted) fill(bins []bin, i int) []bin {
	b := bins[i]
	each := w.fitting(b.free)
	if each == 0 {
		return bins
	}
	less := func(n int) task.Capacity { return b.free.Plus(-int64(n), w.each) }
	full := min(b.agents, w.tasks/each)
	w.tasks -= full * each
	bins[i] = bin{less(each), full}
	if rest := b.agents - full; rest > 0 {
		if w.tasks > 0 { // fewer than each
			bins = append(bins, bin{less(w.tasks), 1})
			w.tasks, rest = 0, rest-1
		}
		if rest > 0 {
			bins = append(bins, bin{b.free, rest})
		}
	}
	return bins
}
