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
	// A control node may leave heartbeats unanswered for silence, and a Hello for helloSilence, before
	// the agent asks the others whether there is a new leader.
	silence      = 2 * time.Second
	helloSilence = 1500 * time.Millisecond
	// askEvery is the longest pause between two such questions. It is doubled after an answer
	// that the control node still leads. askTimeout limits each question.
	askEvery   = 500 * time.Millisecond
	askTimeout = time.Second
	// stuckAfter is how long the others may go on naming the silent node as the leader. Its heartbeats then reach
	// them and not this agent, so the connection is at fault, as behind a proxy. A new one can still save the lease.
	stuckAfter = 2500 * time.Millisecond
	// reconnectEvery is the longest time until the agent connects to a control node that has joined or restarted.
	reconnectEvery = time.Minute
)

// lookout finds out whether a silent control node has been replaced as the leader. For that, and for the next
// session, it keeps the connections to the other control nodes.
//
// Silence alone is no reason to end a session. The leader may only be overloaded, and its late answers still
// renew the lease. If thousands of agents gave up and connected again, they would throw those answers away
// and add their handshakes to the load. A connection that no longer carries packets is closed by the kernel,
// see rpc.DialOptions.
type lookout struct {
	addr  string // of the control node that is watched
	cfg   *Config
	conns *connections
	quiet *time.Timer
	heard atomic.Bool // the control node has answered since quiet fired
	// registering means that the answer waits for a commit, which may take long on a good connection.
	registering atomic.Bool
}

func newLookout(addr string, cfg *Config, conns *connections) *lookout {
	l := &lookout{addr: addr, cfg: cfg, conns: conns, quiet: time.NewTimer(silence)}
	l.quiet.Stop()
	return l
}

// expectWelcome is called when a Hello is sent.
func (l *lookout) expectWelcome(registering bool) {
	l.registering.Store(registering)
	l.quiet.Reset(helloSilence)
}

// expectAnswer is called after the Welcome, and after each answer to a heartbeat.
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

// search asks the other control nodes in turn. It returns nil when the watched one has answered after all.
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

// others returns the addresses of the control nodes that are not watched.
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
	_ = stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Hello{Hello: hello}}) // if this fails, so does Recv
	answer, _ := stream.Recv()                                                          // an error names no leader
	if answer.GetRefused().GetExpired() {
		return addr
	}
	return answer.GetRedirect().GetRpcAddr()
}
