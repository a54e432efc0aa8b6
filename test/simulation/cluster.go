// Package simulation runs a whole cluster, control nodes and agents, in one testing/synctest
// bubble on a simulated network, injects faults, and checks the service's guarantees
// afterwards.
//
// Only the engine and the network are simulated. Raft with its transport, memberlist,
// gRPC sessions and HTTP are real. In the bubble, minutes take about a second, and a
// leaked goroutine fails the test. Time is simulated but the order of goroutines is not:
// two runs with the same seed have the same faults, but not the same interleaving.
package simulation

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"ecs/agent/images"
	"ecs/control/auth"
	"ecs/internal/gossip"
	"ecs/internal/objectstore"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/test/simulation/memnet"
)

// Options configure a cluster. Zero fields have the defaults in brackets.
type Options struct {
	Controls int      // [3]
	Agents   int      // [3]
	Zones    []string // [a b c]; assigned to the nodes in turn
	Seed     uint64
	Capacity task.Capacity // of each agent [1 CPU, 1 GiB: enough for 4 default tasks]
	// SpoolSize is how many bytes of output each agent stores [1 GiB].
	SpoolSize int64
	// Store is the cluster's object store [none].
	Store objectstore.Store
	// ReachesStore reports whether a control node can write to Store at the moment. Nil: all can.
	ReachesStore func(node string) bool
	// SlowKill is the longest time that an engine takes to end a program. The end of
	// programs two seconds before the lease's end and the leader's margin must cover it.
	SlowKill time.Duration
	// Drain is how long a stopping control node still accepts requests.
	Drain time.Duration
	// Disk gives each control node real files, with small segments, instead of stores in memory.
	Disk bool
	// SnapshotEntries is the number of entries after which a snapshot is made at once [as in production].
	SnapshotEntries uint64
	// Compare is the time between comparisons of the control nodes' states [none].
	Compare time.Duration
	// KeyQuota is how many tasks of a key may wait [no limit].
	KeyQuota int
	// MaxFinished is how many finished tasks the cluster keeps [as in production].
	MaxFinished int
	// Logs keeps the logs of all nodes for GET /v2/logs.
	Logs bool
	// Audit receives the audit logs of all control nodes, one line per write.
	Audit io.Writer
	// RealKeys makes the control nodes check keys as in production, where otherwise any key is valid. The first is Admin.
	RealKeys bool
	// FirstKey stores a control node's first admin key. Nil: none is created.
	FirstKey func(node string) auth.FirstKey
	// Released reports whether a control node announces only the log version of release 1.0.0.
	// It is called at each start. Nil: none does.
	Released func(node string) bool
	// HasAuthority reports whether a control node has the key of the cluster's authority. It is called at each start. Nil: none has.
	HasAuthority func(node string) bool
	// ScheduleClock returns the time by which a control node finds schedules due. Nil: the time of the bubble.
	ScheduleClock func(node string) time.Time
	// Images creates an agent's real image provider at each start. If it is nil, the agent uses the fake that
	// Agent.Images returns.
	Images func(host *memnet.Host, log *slog.Logger) *images.Images
	// Gossip may change the configuration of a node's gossip at each start. Its Name is the node's host.
	Gossip func(*gossip.Config)
}

func (o *Options) setDefaults() {
	if o.Controls == 0 {
		o.Controls = 3
	}
	if o.Agents == 0 {
		o.Agents = 3
	}
	if len(o.Zones) == 0 {
		o.Zones = []string{"a", "b", "c"}
	}
	if o.SpoolSize == 0 {
		o.SpoolSize = 1 << 30
	}
	if o.Released == nil {
		o.Released = func(string) bool { return false }
	}
	if o.ScheduleClock == nil {
		o.ScheduleClock = func(string) time.Time { return time.Now() }
	}
	if o.Gossip == nil {
		o.Gossip = func(*gossip.Config) {}
	}
	if o.Capacity.MilliCPU == 0 {
		o.Capacity = task.Capacity{MilliCPU: 1000, Memory: 1 << 30}
	}
}

// Cluster is a running cluster. Its methods must be called from the test's goroutine.
type Cluster struct {
	T        *testing.T
	Net      *memnet.Net
	Rand     *rand.Rand
	Controls []*Control
	Agents   []*Agent
	Client   *Client

	opts Options
	// Numbers of the nodes that were added later, and the agents that have left.
	addedControls, addedAgents int
	former                     []*Agent

	gossip  []byte
	sealKey []byte
	ca      *pki.CA
	running sync.WaitGroup
	ctx     context.Context
	watch   *witness
	rings   map[string]*telemetry.Ring // by host name
	ringsMu sync.Mutex                 // nodes may start at any time
}

// Bubble runs f with a ready cluster in a bubble. Then it stops the cluster and waits for
// all its goroutines.
func Bubble(t *testing.T, o Options, f func(c *Cluster)) {
	t.Helper()
	o.setDefaults()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(context.Background())
		c := &Cluster{T: t, Net: memnet.New(o.Seed), Rand: rand.New(rand.NewPCG(o.Seed, 1)), opts: o, ctx: ctx,
			gossip: make([]byte, 32), sealKey: make([]byte, 32), rings: make(map[string]*telemetry.Ring)}
		c.ca = newAuthority(t)
		c.watch = newWitness(c)
		c.Client = newClient(c)
		for i := range o.Controls {
			c.Controls = append(c.Controls, &Control{c: c, host: c.Net.Host(fmt.Sprintf("c%d", i+1)), zone: o.Zones[i%len(o.Zones)]})
		}
		for i := range o.Agents {
			c.Agents = append(c.Agents, newAgent(c, i))
		}
		for _, n := range c.Controls {
			n.Start()
		}
		for _, a := range c.Agents {
			a.Start()
		}
		defer func() {
			c.Client.close()
			cancel()
			for _, a := range c.Agents {
				a.stop(nil)
			}
			for _, n := range c.Controls {
				n.stop(nil)
			}
			c.running.Wait()
			time.Sleep(time.Minute) // memberlist's probes continue after Shutdown until they time out
		}()
		c.Until(time.Minute, "a leader and every agent registered", func() bool { return c.ready() })
		f(c)
	})
}

// Until waits in bubble time for a condition. It checks every 10 ms at first, then less
// and less often: bubble time costs nothing, but checking a cluster does.
func (c *Cluster) Until(limit time.Duration, what string, ok func() bool) {
	c.T.Helper()
	began := time.Now()
	for !ok() {
		passed := time.Since(began)
		if passed > limit {
			c.T.Fatalf("not within %s: %s\n%s", limit, what, c.describe())
		}
		time.Sleep(max(10*time.Millisecond, passed/100))
	}
}

// Leader returns the leader with the highest term, or nil.
func (c *Cluster) Leader() *Control {
	var leader *Control
	var highest uint64
	for _, n := range c.Controls {
		if !n.Up() {
			continue
		}
		if term, leading := n.server.Leading(); leading && term >= highest {
			leader, highest = n, term
		}
	}
	return leader
}

func (c *Cluster) ready() bool {
	leader := c.Leader()
	if leader == nil {
		return false
	}
	ready := 0
	for n := range leader.server.Snapshot().Nodes() {
		if n.AcceptsTasks() {
			ready++
		}
	}
	return ready == len(c.Agents)
}

// describe returns the state of all nodes, for a failure message.
func (c *Cluster) describe() string {
	text := ""
	for _, n := range c.Controls {
		if !n.Up() {
			text += fmt.Sprintf("%s down\n", n.host.Name())
			continue
		}
		term, leading := n.server.Leading()
		sn := n.server.Snapshot()
		text += fmt.Sprintf("%s term %d leading %v index %d %+v\n", n.host.Name(), term, leading, sn.Index(), sn.Counts())
		if leading {
			for node := range sn.Nodes() {
				text += fmt.Sprintf("  node %s %s drain=%v unfit=%q epoch=%d attempts=%d\n", node.ID, node.Status, node.Drain, node.Unfit, node.Epoch, node.Attempts)
			}
		}
	}
	return text
}

// ring returns a node's log, which is kept over restarts, unlike that of a real process.
// It is nil unless Options.Logs is set.
func (c *Cluster) ring(host string) *telemetry.Ring {
	if !c.opts.Logs {
		return nil
	}
	c.ringsMu.Lock()
	defer c.ringsMu.Unlock()
	if c.rings[host] == nil {
		c.rings[host] = telemetry.NewRing(io.Discard, telemetry.DefaultRingBytes)
	}
	return c.rings[host]
}

// logger writes to the file in ECS_TEST_LOG, if set. A test logs thousands of lines.
func (c *Cluster) logger(host string) *slog.Logger {
	if ring := c.ring(host); ring != nil {
		return telemetry.NewLogger(ring, slog.LevelInfo, slog.String("node", host))
	}
	var w io.Writer = io.Discard
	if path := os.Getenv("ECS_TEST_LOG"); path != "" {
		f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		if err != nil {
			c.T.Fatal(err)
		}
		c.T.Cleanup(func() { _ = f.Close() })
		w = f
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelDebug})).With("host", host)
}
