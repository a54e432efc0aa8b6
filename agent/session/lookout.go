package session

import (
	"context"
	"log/slog"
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
)

// lookout finds out whether a silent control node has been replaced as the leader.
//
// Silence alone is no reason to end a session. The leader may only be overloaded, and its late answers still
// renew the lease. If thousands of agents gave up and connected again, they would throw those answers away
// and add their handshakes to the load. A connection that no longer carries packets is closed by the kernel,
// see rpc.DialOptions.
type lookout struct {
	addr     string // of the control node that is watched
	controls func() ([]string, <-chan struct{})
	ask      func(ctx context.Context, addr string) (leader string)
	log      *slog.Logger
	quiet    *time.Timer
	heard    atomic.Bool // the control node has answered since quiet fired
}

func newLookout(addr string, controls func() ([]string, <-chan struct{}), ask func(context.Context, string) string, log *slog.Logger) *lookout {
	l := &lookout{addr: addr, controls: controls, ask: ask, log: log, quiet: time.NewTimer(silence)}
	l.quiet.Stop()
	return l
}

// expectWithin ends a search, and begins the next one after d unless it is called again before.
func (l *lookout) expectWithin(d time.Duration) {
	l.heard.Store(true)
	l.quiet.Reset(d)
}

// run returns a *replaced once another control node leads, or the error of ctx.
func (l *lookout) run(ctx context.Context) error {
	for wait.Signal(ctx, l.quiet.C) == nil {
		l.heard.Store(false)
		l.log.Warn("the answer of a control node is late: it may be overloaded, or lost", "control", l.addr)
		for turn := rand.N(1 << 16); !l.heard.Load() && ctx.Err() == nil; turn++ {
			pause := askEvery/2 + rand.N(askEvery/2)
			switch leader := l.askOther(ctx, turn); {
			case leader == l.addr:
				pause *= 2
			case leader != "" && !l.heard.Load():
				return &replaced{by: leader}
			}
			_ = wait.Sleep(ctx, pause) // the loop checks ctx
		}
	}
	return ctx.Err()
}

// askOther asks one of the other control nodes, and returns the leader that it names, or "".
func (l *lookout) askOther(ctx context.Context, turn int) string {
	addrs, _ := l.controls()
	others := slices.DeleteFunc(slices.Sorted(slices.Values(addrs)), func(addr string) bool { return addr == l.addr })
	if len(others) == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return l.ask(ctx, others[turn%len(others)])
}

// askForLeader returns the address of the leader that the control node at addr knows, or "".
func (s *Session) askForLeader(ctx context.Context, addr string) string {
	conn, err := s.conn(ctx, addr)
	if err != nil {
		return ""
	}
	stream, err := rpc.NewSessionsClient(conn).Session(ctx)
	if err != nil {
		return ""
	}
	node := s.cfg.Node()
	hello := &ecsv1.Hello{Node: &ecsv1.Node{Id: string(node.ID), Version: node.Version}, Epoch: rpc.QuestionEpoch, Rules: version.Log}
	_ = stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Hello{Hello: hello}}) // if this fails, so does Recv
	answer, _ := stream.Recv()                                                          // an error names no leader
	if answer.GetRefused().GetExpired() {
		return addr
	}
	return answer.GetRedirect().GetRpcAddr()
}
