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
	// These two timeouts say how long the agent waits for the leader before it asks the other control nodes who leads.
	// silence applies to heartbeats, and helloSilence to the Hello, the first message of a session.
	silence      = 2 * time.Second
	helloSilence = 1500 * time.Millisecond
	// askEvery is the longest pause before the agent asks again who leads. The pause is doubled if the last answer
	// named the silent node as the leader. askTimeout limits the wait for each answer.
	askEvery   = 500 * time.Millisecond
	askTimeout = time.Second
	// stuckAfter is how long the agent keeps its connection to a silent leader while the other control nodes confirm
	// that leader. If they hear from the leader and the agent does not, the agent's connection is at fault, for example
	// because of a proxy. A new connection can still renew the lease in time.
	stuckAfter = 2500 * time.Millisecond
	// reconnectEvery is the longest time until the agent connects to a control node that has joined or restarted.
	reconnectEvery = time.Minute
)

// lookout watches the control node with which the agent has a session. If that node stops answering, lookout asks the
// other control nodes whether there is a new leader. It keeps connections to them open, both for these questions and
// for the next session.
//
// Silence alone is no reason to end a session. The leader may only be overloaded, and its late answers still renew the
// lease. If thousands of agents gave up and connected again, they would throw those answers away and add their
// handshakes to the load. lookout need not detect a connection that no longer carries packets, because the kernel
// closes it (see rpc.DialOptions).
type lookout struct {
	addr  string // addr is the address of the watched control node.
	cfg   *Config
	conns *connections
	quiet *time.Timer
	heard atomic.Bool // heard is true if the watched node has answered since the current search began.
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

// run returns why the session should end: a *leaderChangedError, errStuck, or the error of ctx.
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

// search asks the other control nodes, one after another, who the leader is. It returns nil if the watched control node
// answers in the meantime. Otherwise it returns why the session should end.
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
