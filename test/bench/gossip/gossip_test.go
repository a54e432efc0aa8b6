//go:build measure

// Package gossip_test measures gossip in a large cluster, for `make bench-gossip`. Control nodes and
// agents are real, with the settings of production. Engines, network and time are simulated, so
// the figures do not depend on the machine, and leave out the time that a CPU needs.
package gossip_test

import (
	"context"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/internal/wait"
	"ecs/test/simulation"
)

var (
	size   = flag.Int("members", 1000, "the number of members, of which three are control nodes")
	cutFor = flag.Duration("cut", time.Minute, "how long a zone is cut off")
)

const (
	controls = 3
	// knowWithin is the time in which every control node must list all members.
	knowWithin = 30 * time.Second
	// slowRate and fastRate are the tasks per second at which traffic is compared, over trafficFor each.
	slowRate, fastRate = 2, 40
	trafficFor         = 30 * time.Second
	// growth is by how much the packets at the two rates may differ by chance.
	growth = 1.3
	// calm is the bytes per second in an average agent's packets below which all news has been passed on.
	calm = 300
	// exchangeEvery is the interval at which each of a thousand members exchanges its whole list with another one.
	exchangeEvery = 3 * time.Minute
)

var zones = []string{"europe-west4-a", "europe-west4-b", "europe-west4-c"}

// run is a cluster that is being measured.
type run struct {
	*simulation.Cluster
	ctx       context.Context
	watch     *watch
	submitted int
}

func TestGossipOfALargeCluster(t *testing.T) {
	// memberlist allocates 100 KB to compress and unpack each packet, so the collector would take half of the time.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1<<30 + int64(*size)*int64(*size)*7<<10))
	w := newWatch()
	simulation.Bubble(t, simulation.Options{Agents: 1, Zones: zones, Gossip: w.configure}, func(c *simulation.Cluster) {
		ctx, cancel := context.WithCancel(context.Background())
		defer w.running.Wait()
		defer cancel()
		r := &run{Cluster: c, ctx: ctx, watch: w}
		// The faults follow each other at once, so that each meets the backlog of the earlier ones.
		r.step("all agents join at once", r.join)
		stop := r.load(slowRate)
		r.step("the key is rotated", r.rotate)
		r.step("a zone returns", r.cutZone)
		r.step("all control nodes are stopped and started", func() { r.restart((*simulation.Control).Stop, 5*time.Second) })
		r.step("all control nodes are killed and started", func() { r.restart((*simulation.Control).Kill, time.Second) })
		stop()
		r.step("the backlog ends", r.calmDown)
		r.step("traffic", r.compareTraffic)
		c.Settle(2 * time.Minute)
		c.CheckInvariants()
		w.excuse(func(_, _ string) bool { return true })
		r.Kill(c.Agents...) // together, because they would leave one after the other
	})
}

func report(format string, args ...any) { fmt.Printf("    "+format+"\n", args...) }

// step runs a part of the measurement, and checks that it made no member declare a live one dead.
func (r *run) step(name string, f func()) {
	fmt.Println(name)
	f()
	wrong := r.watch.mistakes()
	report("live members declared dead: %d (reported dead, but kept because they answered: %d)", len(wrong), r.watch.overruled.Swap(0))
	if len(wrong) > 0 {
		r.T.Errorf("%s: live members were declared dead %d times, such as %v", name, len(wrong), wrong[:min(5, len(wrong))])
	}
}

// known reports whether every control node lists all members, and every agent all control nodes.
func (r *run) known() bool {
	return !slices.ContainsFunc(r.Controls, func(n *simulation.Control) bool { return n.Gossips() != *size }) &&
		!slices.ContainsFunc(r.Agents, func(a *simulation.Agent) bool { return len(a.Members().Controls()) != len(r.Controls) })
}

// awaitKnown measures the time until known holds, and returns after knowWithin at the earliest.
func (r *run) awaitKnown(sent meter) {
	began := time.Now()
	for !r.known() && time.Since(began) < 10*knowWithin {
		time.Sleep(250 * time.Millisecond)
	}
	took := time.Since(began)
	report("control nodes list all members, and agents all control nodes, after %.1f s", took.Seconds())
	if took > knowWithin {
		r.T.Errorf("the members were not known after %s, want at most %s", took, knowWithin)
	}
	time.Sleep(knowWithin - took)
	agent, control := sent()
	report("bytes sent per second meanwhile: %.0f by an agent, %.0f by a control node", agent.packets+agent.streams, control.packets+control.streams)
}

// entries returns a function that reports by how many entries the Raft log has grown.
func (r *run) entries() func() {
	before := r.Leader().Snapshot().Index()
	return func() { report("entries in the Raft log: %d", r.Leader().Snapshot().Index()-before) }
}

func (r *run) join() {
	time.Sleep(time.Minute) // the control nodes have long stopped looking for members
	defer r.entries()()
	sent := r.watch.meter()
	for len(r.Controls)+len(r.Agents) < *size {
		r.AddAgent()
	}
	for _, n := range r.Controls {
		r.watch.follow(r.ctx, n.Name(), n.Members())
	}
	for _, a := range r.Agents {
		r.watch.follow(r.ctx, string(a.ID()), a.Members())
	}
	r.awaitKnown(sent)
	r.Ready(time.Minute, len(r.Controls))
}

func (r *run) rotate() {
	defer r.entries()()
	began := time.Now()
	if err := r.Leader().RotateGossipKey(); err != nil {
		r.T.Fatal(err)
	}
	r.Until(2*time.Minute, "every agent has only the new key", func() bool {
		return r.Leader().Snapshot().GossipKeys().Step == "" && !slices.ContainsFunc(r.Agents, func(a *simulation.Agent) bool {
			_, keys, _ := a.Ring()
			return keys != 1
		})
	})
	report("every agent has only the new key after %.1f s", time.Since(began).Seconds())
	time.Sleep(5 * time.Second)
}

// cutZone cuts off a zone that does not have the leader. Only its own agents may be lost.
func (r *run) cutZone() {
	zone := slices.IndexFunc(r.Controls, func(n *simulation.Control) bool { return n != r.Leader() })
	far, sides := make(map[string]bool), make(map[bool][]string)
	place := func(i int, host string) {
		far[host] = i%len(zones) == zone
		sides[far[host]] = append(sides[far[host]], host)
	}
	for i, n := range r.Controls {
		place(i, n.Name())
	}
	for i, a := range r.Agents {
		place(i, string(a.ID()))
	}
	epochs := r.epochs()
	r.watch.excuse(func(a, b string) bool { return far[a] != far[b] })
	r.Net.Partition(sides[true], sides[false])
	time.Sleep(*cutFor)
	report("after a cut of %s the leader lists %d members, and %d are on its side", *cutFor, r.Leader().Gossips(), len(sides[false]))
	r.Net.HealAll()
	r.endExcuses()
	r.awaitKnown(r.watch.meter())
	r.Ready(time.Minute, len(r.Controls))
	for id, epoch := range r.epochs() {
		if !far[string(id)] && epoch != epochs[id] {
			r.T.Errorf("agent %s lost its lease although it was on the leader's side", id)
		}
	}
}

// epochs returns the number of each agent's registration, which changes if it loses its lease.
func (r *run) epochs() map[task.NodeID]uint64 {
	epochs := make(map[task.NodeID]uint64)
	for n := range r.Leader().Snapshot().Nodes() {
		epochs[n.ID] = uint64(n.Epoch)
	}
	return epochs
}

// restart ends all control nodes, and starts them again after a pause.
func (r *run) restart(end func(*simulation.Control), pause time.Duration) {
	r.watch.excuse(func(a, b string) bool { return isControl(a) || isControl(b) })
	var ending sync.WaitGroup
	for _, n := range r.Controls {
		ending.Go(func() { end(n) })
	}
	ending.Wait()
	time.Sleep(pause)
	for _, n := range r.Controls {
		n.Restart()
		r.watch.follow(r.ctx, n.Name(), n.Members())
	}
	r.watch.excuse(func(_, b string) bool { return isControl(b) })
	r.endExcuses()
	r.awaitKnown(r.watch.meter())
	r.Ready(time.Minute, len(r.Controls))
}

// endExcuses is called when a fault ends. A member whose last call went unanswered before that is still dropped.
func (r *run) endExcuses() { time.AfterFunc(time.Second, func() { r.watch.excuse(never) }) }

// calmDown waits until the members have passed on all news.
func (r *run) calmDown() {
	began := time.Now()
	r.Until(20*time.Minute, "gossip is calm", func() bool {
		sent := r.watch.meter()
		time.Sleep(30 * time.Second)
		agent, _ := sent()
		report("after %3.0f s an agent sends %.0f bytes per second in packets", time.Since(began).Seconds(), agent.packets)
		return agent.packets < calm
	})
}

// compareTraffic compares the packets, which carry all news. Streams are too rare for that: they
// are measured over one whole interval of the exchanges, which includes both rates.
func (r *run) compareTraffic() {
	began, all := time.Now(), r.watch.meter()
	at := func(rate int) (agent, control traffic) {
		sent, stop := r.watch.meter(), r.load(rate)
		time.Sleep(trafficFor)
		stop()
		agent, control = sent()
		report("bytes per second in packets at %d tasks per second: %.0f by an agent, %.0f by a control node", rate, agent.packets, control.packets)
		return agent, control
	}
	slowAgent, slowControl := at(slowRate)
	fastAgent, fastControl := at(fastRate)
	if fastAgent.packets > growth*slowAgent.packets || fastControl.packets > growth*slowControl.packets {
		r.T.Errorf("the traffic grows with the rate of tasks, by more than a factor of %.1f", growth)
	}
	time.Sleep(exchangeEvery - time.Since(began))
	agent, control := all()
	report("bytes per second in streams: %.0f by an agent, %.0f by a control node", agent.streams, control.streams)
}

// load submits tasks at a rate per second, so that the free capacity of the agents changes all the time.
func (r *run) load(rate int) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var submitting sync.WaitGroup
	submitting.Go(func() {
		for wait.Sleep(ctx, time.Second/time.Duration(rate)) == nil {
			r.submitted++
			if _, err := r.Client.Submit(r.ctx, fmt.Sprint("load-", r.submitted), simulation.Script("sleep", "2s")); err != nil {
				r.T.Errorf("submit: %v", err)
			}
		}
	})
	return func() {
		cancel()
		submitting.Wait()
	}
}
