package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"ecs/internal/daemon"
	"ecs/test/chaos/check"
)

// fault is one kind of fault.
type fault struct {
	kind      string
	low, high time.Duration // its duration
	make      maker
	engine    bool     // only for nodes with their own engine
	nodes     []string // with an object store, only for these; empty: for all
}

// targets returns those of the nodes that can have the fault.
func (f fault) targets(nodes []*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool {
		return f.engine && n.engine == nil || n.c.objects != nil && len(f.nodes) > 0 && !slices.Contains(f.nodes, n.name)
	})
}

func (f fault) length(rng *rand.Rand) time.Duration {
	return f.low + time.Duration(rng.Int64N(int64(f.high-f.low)))
}

// maker causes a fault at a node and returns a function that repairs it. That function returns
// the evidence that the fault had an effect.
type maker func(context.Context, *blow, *node) (repair func() (bit string, err error), err error)

// blow is one occurrence of a fault.
type blow struct {
	rng     *rand.Rand    // for the details of this occurrence only, so that they don't change later ones
	note    check.Fault   // a maker adds what the checks have to know
	fetches []check.Fetch // output that was read during it
	after   string        // how the node recovered, for people
}

const second = time.Second

func kill(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
	state, err := n.end(ctx, syscall.SIGKILL)
	if err != nil {
		return nil, err
	}
	return func() (string, error) {
		bit := ""
		if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signal() == syscall.SIGKILL {
			bit = "killed by SIGKILL"
		}
		return bit, n.start()
	}, nil
}

func pause(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
	if err := n.process.Process.Signal(syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return func() (string, error) {
		bit := ""
		if n.stopped() {
			bit = "in state T to the end"
		}
		return bit, n.process.Process.Signal(syscall.SIGCONT)
	}, nil
}

// leave ends an agent in an orderly way.
func leave(ctx context.Context, _ *blow, n *node) (func() (string, error), error) {
	ctx, cancel := context.WithTimeout(ctx, 90*second) // the same as in its systemd unit
	defer cancel()
	state, err := n.end(ctx, syscall.SIGTERM)
	if err != nil {
		// The run continues and needs a working agent.
		killing, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*second)
		defer cancel()
		_, late := n.end(killing, syscall.SIGKILL)
		return nil, errors.Join(err, late, n.start())
	}
	return func() (string, error) { return leftWell(state), n.start() }, nil
}

// leftWell returns the evidence that a process left in an orderly way, or "".
func leftWell(state *os.ProcessState) string {
	if !state.Success() {
		return ""
	}
	return "left with status 0"
}

// filtered returns a fault that consists of firewall rules in the node's network.
func filtered(rules func(c *cluster, n *node) ([]rule, error)) maker {
	return func(_ context.Context, _ *blow, n *node) (func() (string, error), error) {
		c := n.c
		r, err := rules(c, n)
		if err != nil {
			return nil, err
		}
		name := fmt.Sprintf("chaos-%d", daemon.Boottime())
		if err := c.net.filter(n.name, name, r); err != nil {
			return nil, err
		}
		return func() (string, error) {
			packets, err := c.net.unfilter(n.name, name, r)
			if packets == 0 {
				return "", err
			}
			return fmt.Sprintf("%d packets dropped", packets), err
		}, nil
	}
}

func (c *cluster) addrsBut(self *node, which []*node) (addrs []string) {
	for _, n := range which {
		if n != self {
			addrs = append(addrs, n.addr)
		}
	}
	return addrs
}

func from(which func(*cluster) []*node, make func(...string) []rule) func(c *cluster, n *node) ([]rule, error) {
	return func(c *cluster, n *node) ([]rule, error) { return make(c.addrsBut(n, which(c))...), nil }
}

func all(c *cluster) []*node { return c.nodes }

// halfOpen waits until the node has connections whose packets it can drop. A node that
// has just started has none, or only short ones of gossip. It waits for those that are
// always in use: an agent's session, or Raft's connection to a follower.
func halfOpen(c *cluster, n *node) (rules []rule, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*second)
	defer cancel()
	late := until(ctx, n.name+" is connected", func() bool {
		if !n.control {
			if leader, _ := n.follows(ctx); leader == "" {
				return false
			}
		}
		rules, err = c.net.halfOpen(n.name, c.addrsBut(n, c.controls())...)
		return err != nil || slices.ContainsFunc(rules, func(r rule) bool {
			return !n.control && r.about(rpcPort) || n.control && r.about(raftPort)
		})
	})
	return rules, cmp.Or(err, late)
}

// controlFaults affect one control node at a time. Without a majority there is no
// progress, which other tests cover.
var controlFaults = slices.Concat([]fault{
	{kind: "kill a control node", low: second / 2, high: 6 * second, make: kill},
	{kind: "kill a control node", low: second / 2, high: 6 * second, make: kill}, // twice as often
	{kind: "pause a control node", low: second, high: 12 * second, make: pause},
	{kind: "isolate a control node", low: 2 * second, high: 10 * second, make: filtered(from(all, cut))},
	{kind: "isolate a control node from the others", low: 2 * second, high: 10 * second, make: filtered(from((*cluster).controls, cut))},
	{kind: "a control node receives nothing from the others", low: 2 * second, high: 10 * second, make: filtered(from((*cluster).controls, deafen))},
	{kind: "a control node loses packets", low: 3 * second, high: 10 * second, make: filtered(from(all, lossy))},
	{kind: "half-open connections of a control node", low: 3 * second, high: 8 * second, make: filtered(halfOpen)},
	{kind: "start a control node on a full disk", low: 3 * second, high: 6 * second, make: startOnFullDisk},
}, diskFaults("a control node"), clockFaults("a control node"), raftLog.faults(), snapshots.faults())

// agentFaults affect one agent.
var agentFaults = slices.Concat([]fault{
	{kind: "kill an agent", low: second / 5, high: 4 * second, make: kill},
	{kind: "kill an agent", low: second / 5, high: 4 * second, make: kill},
	{kind: check.AgentGone, low: 20 * second, high: 26 * second, make: kill}, // longer than the limit of L3; see calm
	{kind: "pause an agent", low: second, high: 8 * second, make: pause},
	{kind: "pause an agent for a long time", low: 12 * second, high: 18 * second, make: pause},
	{kind: "isolate an agent", low: second, high: 18 * second, make: filtered(from((*cluster).controls, cut))},
	{kind: "an agent receives nothing", low: 2 * second, high: 16 * second, make: filtered(from((*cluster).controls, deafen))},
	{kind: "an agent loses packets", low: 3 * second, high: 12 * second, make: filtered(from((*cluster).controls, lossy))},
	{kind: "half-open connections of an agent", low: 3 * second, high: 14 * second, make: filtered(halfOpen)},
	{kind: "an agent leaves and comes back", low: second, high: 5 * second, make: leave},
}, diskFaults("an agent"), clockFaults("an agent"), journal.faults())

// processFaults are for agents that run tasks as processes: all agentFaults, failing starts, and damage to the
// spool. Tasks in containers write so little that their records hold all of it.
var processFaults = slices.Concat(agentFaults, spoolFiles.faults(), startFaults())

// containerFaults are for agents that run tasks in real containers: all agentFaults, and
// failures of the container engine.
var containerFaults = append(slices.Clone(agentFaults), []fault{
	{kind: "kill an engine", low: second, high: 6 * second, make: killEngine, engine: true},
	{kind: "kill an engine", low: second, high: 6 * second, make: killEngine, engine: true},
	{kind: "half-broken: an engine hangs", low: 3 * second, high: 25 * second, make: pauseEngine, engine: true},
	{kind: "half-broken: an engine loses the image", low: 4 * second, high: 12 * second, make: hideImage, engine: true},
}...)

// selected returns the faults whose kind contains one of the words, which commas separate. The
// empty word selects all.
func selected(faults []fault, words string) []fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return !slices.ContainsFunc(strings.Split(words, ","), func(word string) bool { return strings.Contains(f.kind, word) })
	})
}

// nemesis causes faults until its time is over, and records them.
type nemesis struct {
	c       *cluster
	say     func(format string, args ...any)
	only    string // see selected
	mu      sync.Mutex
	faults  []check.Fault
	fetches []check.Fetch
	busy    map[*node]bool
	err     error
	// calm is held during a fault of a control node, and by a lane while one of its
	// agents is gone for a long time. Otherwise the leader might change, which extends
	// the time until lost attempts are replaced, and L3 could not be checked.
	calm chan struct{}
}

// run causes faults on several lanes at the same time, so that they occur alone and in
// pairs: one lane for control nodes, one for each kind of agent, and one each for the store, the registry and
// the backups. The seed determines the faults, their targets and times, but not which node is the leader then.
//
// At first a number of agents (alone) are lost for a long time, one after the other and
// without other faults, so that L3 can be checked.
func (m *nemesis) run(ctx context.Context, seed uint64, alone int, over func() bool) {
	m.busy, m.calm = make(map[*node]bool), make(chan struct{}, 1)
	var processes, containers []*node
	for _, n := range m.c.agents() {
		if n.containers {
			containers = append(containers, n)
		} else {
			processes = append(processes, n)
		}
	}
	gone := agentFaults[slices.IndexFunc(agentFaults, func(f fault) bool { return f.kind == check.AgentGone })]
	for i := range uint64(alone) {
		m.one(ctx, gone, processes[(seed+i)%uint64(len(processes))], gone.low, nil)
	}
	var lanes sync.WaitGroup
	for i, lane := range []struct {
		kinds   []fault
		targets []*node
	}{{controlFaults, m.c.controls()}, {processFaults, processes}, {processFaults, processes}, {containerFaults, containers}} {
		lane.kinds = selected(lane.kinds, m.only)
		if len(lane.targets) == 0 || len(lane.kinds) == 0 {
			continue
		}
		lanes.Go(func() {
			m.lane(ctx, rand.New(rand.NewPCG(seed, uint64(i))), lane.kinds, lane.targets, over, func(f fault) bool {
				return i == 0 || i == 1 && f.kind == check.AgentGone
			})
		})
	}
	if m.c.objects != nil {
		lanes.Go(func() { m.storeLane(ctx, rand.New(rand.NewPCG(seed, 100)), over) })
	}
	if m.c.pulls != nil {
		lanes.Go(func() { m.registryLane(ctx, rand.New(rand.NewPCG(seed, 101)), over) })
	}
	if m.c.backups != nil {
		lanes.Go(func() { m.backupLane(ctx, rand.New(rand.NewPCG(seed, 102)), over) })
	}
	lanes.Wait()
}

// lane causes one fault after the other: every kind once in random order, then again.
// alone selects the faults during which it holds calm.
func (m *nemesis) lane(ctx context.Context, rng *rand.Rand, kinds []fault, targets []*node, over func() bool, alone func(fault) bool) {
	var order []int
	for !over() && ctx.Err() == nil && !m.stranded() {
		if len(order) == 0 {
			order = rng.Perm(len(kinds))
		}
		f := kinds[order[0]]
		order = order[1:]
		last := f.length(rng)
		pause := second + time.Duration(rng.Int64N(int64(3*second)))
		details := rand.New(rand.NewPCG(rng.Uint64(), 0))
		if alone(f) {
			select {
			case m.calm <- struct{}{}:
			case <-ctx.Done():
				return
			}
		}
		n, err := m.take(ctx, rng, f.targets(targets))
		if err == nil {
			m.one(ctx, f, n, last, details)
		}
		if alone(f) {
			<-m.calm
		}
		if err != nil {
			m.fail(err)
			return
		}
		select {
		case <-time.After(pause): // the pauses between faults are intended
		case <-ctx.Done():
		}
	}
}

// take chooses a target, and waits if other lanes are using all of them. For control nodes it is the leader
// half of the time.
func (m *nemesis) take(ctx context.Context, rng *rand.Rand, targets []*node) (*node, error) {
	drawn, order := rng.IntN(2), rng.Perm(len(targets))
	if targets[0].control && drawn == 0 {
		if l, _ := m.c.leader(ctx); l != nil {
			return l, nil // control nodes have only one lane
		}
	}
	var taken *node
	err := until(ctx, "a node without a fault", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, i := range order {
			if !m.busy[targets[i]] {
				taken, m.busy[targets[i]] = targets[i], true
				return true
			}
		}
		return false
	})
	return taken, err
}

func (m *nemesis) one(ctx context.Context, f fault, n *node, last time.Duration, details *rand.Rand) {
	defer func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		delete(m.busy, n)
	}()
	b := &blow{rng: details, note: check.Fault{Kind: f.kind, Target: n.name, Begin: daemon.Boottime(), Leader: n.control, LogFrom: n.logSize()}}
	note := &b.note
	repair, err := f.make(ctx, b, n)
	if err != nil {
		m.fail(fmt.Errorf("%s of %s: %w", f.kind, n.name, err))
		return
	}
	select {
	case <-time.After(last):
	case <-ctx.Done():
	}
	note.Bit, err = repair()
	note.End, note.LogTo = daemon.Boottime(), n.logSize()
	m.say("%-48s %s for %5.1fs: %s%s", f.kind, n.name, (note.End - note.Begin).Seconds(), note.Bit, b.after)
	if err != nil {
		m.fail(fmt.Errorf("repair %s of %s: %w", f.kind, n.name, err))
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults, m.fetches = append(m.faults, *note), append(m.fetches, b.fetches...)
}

// ended returns the faults that are repaired.
func (m *nemesis) ended() []check.Fault {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.faults)
}

// effective returns the number of faults that had an effect, and that of their kinds.
func (m *nemesis) effective() (n, kinds int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	seen := make(map[string]bool)
	for _, f := range m.faults {
		if f.Bit != "" {
			n++
			seen[f.Kind] = true
		}
	}
	return n, len(seen)
}

// stranded reports whether a control node has not come back. A fault of another one could then
// destroy the majority.
func (m *nemesis) stranded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.ContainsFunc(m.faults, func(f check.Fault) bool { return f.Stranded })
}

func (m *nemesis) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		m.err = err
	}
}
