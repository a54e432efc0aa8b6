package agent

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"ecs/agent/disk"
	"ecs/agent/spool"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/measure"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
	"ecs/test/simulation/memnet"
)

const rpcPort = 7448

// cluster simulates an agent with its container engine, three control nodes, and the network between them. One of the
// control nodes is the leader. Everything runs on the fake clock of package synctest.
type cluster struct {
	t       *testing.T
	net     *memnet.Net
	engine  *engine
	library *library
	dir     string
	cfg     Config // cfg is the configuration of the next agent that install creates.
	spool   *spool.Spool
	agent   *Agent
	servers map[string]*grpc.Server

	// skew is the time in nanoseconds by which the agent's clock (Config.Now) is ahead of the test's clock.
	skew      atomic.Int64
	freeSpace atomic.Pointer[func() int64]
	cancel    context.CancelFunc
	kill      context.CancelCauseFunc
	ended     chan struct{}
	err       error

	mu         sync.Mutex
	leader     string // leader is the name of the leading control node, such as "c1", or "" if there is none.
	redirectTo string // redirectTo is the node to which the other control nodes redirect the agent.
	term       uint64
	epoch      uint64 // epoch is the number that the leader has given to the agent's current registration.
	expired    bool   // If expired is set, the leader treats the agent's current registration as ended.
	mute       bool   // If mute is set, the leader does not respond to heartbeats.
	noAcks     bool   // If noAcks is set, the leader does not acknowledge the status reports of attempts.
	stale      bool   // If stale is set, the leader answers each status report by saying that the attempt is obsolete.
	refuse     string // If refuse is set, the leader refuses registrations with this reason.
	forget     []task.AttemptID
	hellos     []hello
	visits     []string // visits lists the control nodes to which the agent has opened a stream.
	beats      []*ecsv1.Heartbeat
	// warm holds how many warm containers the agent has reported. The key is the hash of the containers' settings.
	warm     map[uint64]int
	drain    bool
	prewarms []*ecsv1.Wish
	statuses []status
	goodbye  time.Time
	broken   int                        // broken counts the streams that have ended with an error.
	stream   rpc.Sessions_SessionServer // stream is the agent's open stream to the leader, or nil.
	sending  sync.Mutex
	oldTerm  bool // If oldTerm is set, the leader answers a Hello with an outdated Raft term.

	slowWelcome time.Duration // slowWelcome is how long the leader waits before it answers the agent's Hello message.
	// If enforceLease is set, the leader lets the agent's registration expire, as a real leader does. That happens when
	// the leader's last response to the agent is at least task.DefaultLease + task.LeaseMargin old.
	enforceLease bool
	lastResponse map[uint64]time.Time // lastResponse holds, by epoch, when the leader last responded to the agent.
	onHello      func(hello)          // onHello is called with every Hello that the leader receives.
}

type hello struct {
	at      time.Time
	control string
	epoch   uint64
	running []task.AttemptID
	node    *task.Node
}

type status struct {
	at        time.Time
	attemptID task.AttemptID
	startedAt time.Time
	result    *task.Result
	timings   task.Timings
}

// inBubble runs a test against a simulated cluster, on the fake clock of package synctest. The test begins once the
// agent is idle and, if a leader is reachable, connected. The test fails if it leaves a goroutine running.
func inBubble(t *testing.T, test func(c *cluster), options ...func(*Config)) {
	t.Helper()
	inBubbleAfter(t, func(*cluster) {}, test, options...)
}

// inBubbleAfter runs a test against a simulated cluster on a fake clock, like inBubble. It also calls prepare before
// the agent starts.
func inBubbleAfter(t *testing.T, prepare, test func(c *cluster), options ...func(*Config)) {
	t.Helper()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, dir, options...)
		prepare(c)
		c.run()
		defer c.stop()
		synctest.Wait()
		test(c)
	})
}

func newCluster(t *testing.T, dir string, options ...func(*Config)) *cluster {
	t.Helper()
	c := &cluster{t: t, net: memnet.New(1), engine: newEngine(), library: &library{}, dir: dir,
		servers: map[string]*grpc.Server{}, lastResponse: map[uint64]time.Time{},
		leader: "c1", redirectTo: "c1", term: 1}
	for _, name := range []string{"c1", "c2", "c3"} {
		c.serve(name)
	}
	start := time.Now()
	cfg := Config{ID: "n1", Name: "node-1", Zone: "a", Version: "test", OutputAddr: "a1:9",
		Capacity: task.Capacity{MilliCPU: 4000, Memory: 4 << 30},
		Runtime:  c.engine, Images: c.library, JournalDir: filepath.Join(dir, "journal"), FilesDir: dir, BootID: "boot",
		Controls: func() ([]string, <-chan struct{}) { return []string{"c1:7448", "c2:7448", "c3:7448"}, nil },
		Dial: func(_ context.Context, addr string) (*grpc.ClientConn, error) {
			return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(c.net.Host("a1").DialFunc()))
		},
		Now: func() time.Duration { return time.Since(start) + time.Duration(c.skew.Load()) },
		Log: telemetry.NewLogger(testWriter{t}, -4), Metrics: measure.Discard()}
	for _, o := range options {
		o(&cfg)
	}
	c.cfg = cfg
	c.install()
	return c
}

// install creates a new agent on the data directory of the previous agent.
func (c *cluster) install() {
	c.t.Helper()
	sp, err := spool.Open(filepath.Join(c.dir, "spool"), 64<<20, telemetry.NewLogger(io.Discard, 0))
	if err != nil {
		c.t.Fatal(err)
	}
	c.spool, c.cfg.Spool = sp, sp
	c.cfg.Disk = disk.New(disk.Config{Measure: c.measure, Log: c.cfg.Log})
	c.agent = New(c.cfg)
}

// testWriter writes the agent's log to the test's log.
type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Logf("%s %s", time.Now().Format("05.000"), p)
	return len(p), nil
}

func (c *cluster) serve(name string) {
	l, err := c.net.Host(name).Listen(rpcPort)
	if err != nil {
		c.t.Fatal(err)
	}
	s := grpc.NewServer(rpc.ServerOptions()...)
	rpc.RegisterSessionsServer(s, &control{cluster: c, name: name})
	c.servers[name] = s
	go func() { _ = s.Serve(l) }()
}

func (c *cluster) run() {
	ctx, kill := context.WithCancelCause(context.Background())
	c.cancel, c.kill, c.ended = func() { kill(nil) }, kill, make(chan struct{})
	go func() {
		defer close(c.ended)
		c.err = c.agent.Run(ctx)
	}()
}

// stop ends the agent and all control nodes.
func (c *cluster) stop() {
	c.net.HealAll()
	for _, call := range []string{"probe", "create", "start", "wait", "kill", "remove", "reap"} {
		c.engine.heal(call)
	}
	c.cancel()
	<-c.ended
	for _, s := range c.servers {
		s.Stop()
	}
	if n := c.engine.left(); n != 0 {
		c.t.Errorf("after the agent's end: got %d containers, want none", n)
	}
}

// until polls cond until it returns true. The test fails if that takes longer than limit.
func (c *cluster) until(what string, limit time.Duration, cond func() bool) {
	c.t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(10 * time.Millisecond) {
		synctest.Wait()
		c.mu.Lock()
		ok := cond()
		c.mu.Unlock()
		if ok {
			return
		}
		if time.Now().After(end) {
			c.t.Fatalf("not within %s: %s", limit, what)
		}
	}
}

// connected waits until the agent has an open stream to the leader.
func (c *cluster) connected(limit time.Duration) {
	c.t.Helper()
	c.until("a session", limit, func() bool { return c.stream != nil })
}

// pause moves the agent's clock forward by d, as if the agent's process had been suspended for that long.
func (c *cluster) pause(d time.Duration) { c.skew.Add(int64(d)) }

// settings runs the given function under the cluster's lock, so that a test can change the leader's behaviour.
func (c *cluster) settings(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// seen waits until all goroutines are idle. It then calls read under the cluster's lock, so that a test can inspect
// what the leader has received.
func (c *cluster) seen(read func()) {
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	read()
}

func (c *cluster) now() time.Time { return time.Now() }

// assign tells the agent to run the first attempt of a task, and returns the attempt's id. The id includes the epoch,
// the number that the leader has given to the agent's current registration.
func (c *cluster) assign(id string, spec task.Spec) task.AttemptID {
	c.t.Helper()
	c.connected(10 * time.Second)
	c.mu.Lock()
	tok := task.AttemptID{Task: task.ID(id), Attempt: 1, Epoch: c.epoch}
	c.mu.Unlock()
	c.assignAs(tok, spec)
	return tok
}

func (c *cluster) assignAs(tok task.AttemptID, spec task.Spec) {
	spec = spec.WithDefaults(task.V2, false)
	c.say(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Assignment{Assignment: &ecsv1.Assignment{
		Token: wire.FromAttemptID(tok), Spec: wire.FromSpec(spec), Cid: "cid", Owner: "somebody"}}})
	synctest.Wait()
}

func (c *cluster) cancelTask(tok task.AttemptID) { c.stopTask(tok, 0) }

// stopTask cancels a task with the given grace period. If grace is 0, the task's own grace period applies.
func (c *cluster) stopTask(tok task.AttemptID, grace time.Duration) {
	c.say(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Stop{Stop: &ecsv1.StopAttempt{
		Token: wire.FromAttemptID(tok), Outcome: string(task.Cancelled), Grace: int64(grace)}}})
}

// say sends a message from the leader to the agent. It fills in the Raft term, and the epoch of the agent's current
// registration.
func (c *cluster) say(m *ecsv1.ControlMessage) {
	c.mu.Lock()
	stream := c.stream
	m.Term, m.Epoch = c.term, c.epoch
	c.mu.Unlock()
	c.send(stream, m)
}

func (c *cluster) send(stream rpc.Sessions_SessionServer, m *ecsv1.ControlMessage) {
	c.sending.Lock()
	defer c.sending.Unlock()
	if stream != nil {
		_ = stream.Send(m)
	}
}

// result waits for an attempt's result.
func (c *cluster) result(tok task.AttemptID, limit time.Duration) status {
	c.t.Helper()
	var found status
	c.until(fmt.Sprintf("a result of %v", tok), limit, func() bool {
		for _, s := range c.statuses {
			if s.attemptID == tok && s.result != nil {
				found = s
				return true
			}
		}
		return false
	})
	return found
}

// results counts the results that were reported for an attempt.
func (c *cluster) results(tok task.AttemptID) (n int) {
	c.seen(func() {
		for _, s := range c.statuses {
			if s.attemptID == tok && s.result != nil {
				n++
			}
		}
	})
	return n
}

// helloNumber waits for the agent's nth Hello, which is the message that opens a session. n counts from 1.
func (c *cluster) helloNumber(n int, limit time.Duration) hello {
	c.t.Helper()
	c.until(fmt.Sprintf("hello number %d", n), limit, func() bool { return len(c.hellos) >= n })
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hellos[n-1]
}
