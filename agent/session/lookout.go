package session

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"ecs/internal/version"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// If the leader does not respond in time, the agent asks the other control nodes who leads. The first timeout is
	// for responses to heartbeats. The second is for the response to the Hello, the first message of a session.
	silence      = 2 * time.Second
	helloSilence = 1500 * time.Millisecond
	// While the leader is not responding, the agent repeatedly asks the other control nodes who leads. It pauses
	// between two questions for a random time of up to askEvery. The pause is twice as long if the last response said
	// that the leader has not changed. askTimeout limits the wait for each response.
	askEvery   = 500 * time.Millisecond
	askTimeout = time.Second
	// stuckAfter is how long the agent keeps its connection to a silent leader while the other control nodes say that
	// this node still leads. It counts from when the agent begins to ask them. If they hear from the leader and the
	// agent does not, the agent's connection is at fault, for example because of a proxy. The agent then reconnects,
	// early enough to renew its lease.
	stuckAfter = 2500 * time.Millisecond
	// reconnectEvery is the longest interval at which the agent updates its connections to the control nodes. Each
	// update connects to the control nodes that have joined or restarted. The actual interval is random, from 30 to 60
	// s.
	reconnectEvery = time.Minute
)

// lookout watches the control node with which the agent has a session. If that node stops responding, lookout asks the
// other control nodes whether there is a new leader. It keeps connections to the other control nodes open, both for
// these requests and for the next session.
//
// The agent does not end a session merely because the leader is silent. The leader may only be overloaded, and even a
// late response to a heartbeat renews the agent's lease. If thousands of agents reconnected, they would lose those
// responses, and their handshakes would add to the leader's load.
//
// Detecting a broken network is left to the kernel, which closes a connection if sent data stays unacknowledged
// (TCP_USER_TIMEOUT, see rpc.DialOptions).
type lookout struct {
	addr  string // addr is the address of the watched control node.
	cfg   *Config
	conns *connections
	quiet *time.Timer
	// heard is true if the watched node has answered since the agent last began to ask the other control nodes who
	// leads.
	heard atomic.Bool
	// registering is true while the agent waits for the leader to register this node. The leader must first commit the
	// registration to the Raft log, so a late answer does not mean that the connection is stuck.
	registering atomic.Bool
}

func newLookout(addr string, cfg *Config, conns *connections) *lookout {
	l := &lookout{addr: addr, cfg: cfg, conns: conns, quiet: time.NewTimer(silence)}
	l.quiet.Stop()
	return l
}

// expectWelcome starts the timer for the leader's answer to a Hello. Call it when the Hello is sent.
func (l *lookout) expectWelcome(registering bool) {
	l.registering.Store(registering)
	l.quiet.Reset(helloSilence)
}

// expectAnswer records that the leader has answered, and starts the timer for its next answer. Call it after the leader
// has accepted the Hello, and after each answer to a heartbeat.
func (l *lookout) expectAnswer() {
	l.registering.Store(false)
	l.heard.Store(true)
	l.quiet.Reset(silence)
}

// run watches the session's control node, and blocks until the session should end. It returns the reason:
//
//   - a *leaderChangedError if the control node has stopped responding and another one is now the leader
//   - errStuck if the control node has stopped responding, although the others say that it is still the leader
//   - ctx.Err() if ctx has ended
func (l *lookout) run(ctx context.Context) error {
	reconnect := time.NewTicker(reconnectEvery/2 + rand.N(reconnectEvery/2))
	defer reconnect.Stop()
	for {
		select {
		case <-l.quiet.C:
			if err := l.search(ctx); err != nil {
				return err
			}
		case <-reconnect.C:
			l.conns.keep(ctx, append(l.others(), l.addr))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// search is called when the session's control node (l.addr) is late with a response. It asks the other control nodes,
// one after another, who the leader is. It returns nil if the late node responds in the meantime.
//
// An error means that the session should end. Either another node is now the leader (*leaderChangedError), or the late
// node is still the leader but the connection to it seems stuck (errStuck), or ctx has ended.
func (l *lookout) search(ctx context.Context) error {
	l.heard.Store(false)
	l.cfg.Log.Warn("the response from a control node is late: it may be overloaded, or lost", "control", l.addr)
	for began, turn := time.Now(), rand.N(1<<16); !l.heard.Load(); turn++ {
		leader, pause := "", askEvery/2+rand.N(askEvery/2)
		if others := l.others(); len(others) > 0 {
			leader = l.ask(ctx, others[turn%len(others)])
		}
		switch left := stuckAfter - time.Since(began); {
		case leader == "" || l.heard.Load():
		case leader != l.addr:
			return &leaderChangedError{by: leader}
		case l.registering.Load():
			pause *= 2
		case left > 0:
			pause = min(2*pause, left)
		default:
			return errStuck
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
	return nil
}

// others returns the addresses of all known control nodes except the one at l.addr.
func (l *lookout) others() []string {
	addrs, _ := l.cfg.Controls()
	return slices.DeleteFunc(slices.Sorted(slices.Values(addrs)), func(addr string) bool { return addr == l.addr })
}

// ask returns the address of the leader that the control node at addr knows, or "".
func (l *lookout) ask(ctx context.Context, addr string) string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	conn, err := l.conns.get(ctx, addr)
	if err != nil {
		return ""
	}
	stream, err := rpc.NewSessionsClient(conn).Session(ctx)
	if err != nil {
		return ""
	}
	node := l.cfg.Node()
	hello := &ecsv1.Hello{Node: &ecsv1.Node{Id: string(node.ID), Version: node.Version}, Epoch: rpc.QuestionEpoch, Rules: version.Log}
	// Errors are ignored. If Send fails, Recv fails too, and the nil answer makes ask return "".
	_ = stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Hello{Hello: hello}})
	answer, _ := stream.Recv()
	if answer.GetRefused().GetExpired() {
		return addr
	}
	return answer.GetRedirect().GetRpcAddr()
}
