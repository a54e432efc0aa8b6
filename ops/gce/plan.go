package gce

import (
	"cmp"
	"math"
	"slices"
	"time"

	"ecs/proto/api"
)

const (
	// calmFor is how long fewer agents must have been enough before some are removed, if
	// the number of agents follows the queue.
	calmFor = 5 * time.Minute
	// silentFor is how long an instance may run without a working agent before it is
	// replaced. A new instance installs its packages in less than that.
	silentFor = 15 * time.Minute
	// surgeShare limits how many agents are replaced at the same time: one in this many.
	surgeShare = 4
	// headroom is how much more capacity than their tasks need the agents have before some are
	// removed.
	headroom = 1.25
)

// agent is an instance with the state of its agent in the cluster.
type agent struct {
	*Instance
	node *api.Node // nil: it has not registered, or was removed

	// current reports whether it was made from the newest template.
	current bool
	heard   time.Time // when the cluster last knew it, at first when the instance was first seen
}

// silent reports whether the cluster does not know the agent, or knows it no more.
func (a *agent) silent() bool {
	return a.node == nil || a.node.Status == "lost" || a.node.Status == "left"
}

func (a *agent) ready() bool { return !a.silent() && a.node.Status == "ready" && a.node.Unfit == "" }

// plan is what to do next.
type plan struct {
	create int      // new instances
	choose []*agent // these are to go
	drain  []*agent // no new tasks for them
	leave  []*agent // they have no tasks any more
	delete []*agent // nothing runs on them any more
}

// staying returns the agents that are neither broken nor on their way out.
func staying(agents []*agent, now time.Time) (all []*agent) {
	for _, a := range agents {
		if !a.ends() && !a.Leaving && !a.broken(now) {
			all = append(all, a)
		}
	}
	return all
}

func (a *agent) broken(now time.Time) bool { return a.silent() && now.Sub(a.heard) > silentFor }

// decide compares the agents with the wanted number. It is called again and again, and
// each plan assumes that the one before was carried out, perhaps only in part.
func decide(agents []*agent, want int, now time.Time) plan {
	var p plan
	for _, a := range agents {
		switch {
		case a.Status == "STOPPING":
			// It is being deleted.
		case a.ends(), a.broken(now):
			p.delete = append(p.delete, a)
		case a.Leaving:
			p.dismiss(a)
		}
	}
	present := staying(agents, now)
	outdated := 0
	for _, a := range present {
		if !a.current {
			outdated++
		}
	}
	surge := min(outdated, max(1, want/surgeShare))
	p.create = max(0, want+surge-len(present))
	surplus := len(present) - want
	if outdated > 0 { // only as many as new ones have taken over from
		ready := 0
		for _, a := range present {
			if a.ready() {
				ready++
			}
		}
		surplus = max(ready-want, surplus-surge)
	}
	if surplus > 0 {
		p.choose = leastNeeded(present)[:min(surplus, len(present))]
	}
	return p
}

// dismiss takes the next step with an agent that is to go: it gets no new tasks, finishes
// its own, leaves the cluster, and its instance is deleted.
func (p *plan) dismiss(a *agent) {
	switch {
	case a.silent():
		p.delete = append(p.delete, a)
	case !a.node.Drain:
		p.drain = append(p.drain, a)
	case a.node.Attempts == 0:
		p.leave = append(p.leave, a)
	}
}

// needed returns how many agents the tasks need that run and wait now.
func needed(present []*agent, demand api.Demand) int {
	working, starting, load := 0, 0, 0.0
	for _, a := range present {
		if a.silent() {
			starting++ // it will take a part of the queue
			continue
		}
		working++
		load += max(share(a.node.Reserved.CPU, a.node.Capacity.CPU), share(a.node.Reserved.Memory, a.node.Capacity.Memory))
	}
	if demand.Agents > 0 {
		return working + max(starting, demand.Agents)
	}
	return min(int(math.Ceil(load*headroom)), len(present)) // without a queue there are enough
}

func share[T ~int64](part, whole T) float64 { return float64(part) / float64(max(whole, 1)) }

// leastNeeded sorts agents: those of an old template first, then those that don't work,
// then those with the fewest tasks.
func leastNeeded(agents []*agent) []*agent {
	rank := func(a *agent) int {
		switch {
		case !a.current:
			return 0
		case !a.ready():
			return 1
		}
		return 2 + a.node.Attempts
	}
	sorted := slices.Clone(agents)
	slices.SortStableFunc(sorted, func(a, b *agent) int { return cmp.Compare(rank(a), rank(b)) })
	return sorted
}
