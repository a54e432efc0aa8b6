package dispatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"

	"ecs/control/inventory"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// reportsAtOnce limits the results of one agent that are being committed, so that one
// agent does not fill the queue of proposals.
const reportsAtOnce = 128

// endWithin is how long the goroutines of a session may take to end by themselves.
const endWithin = 500 * time.Millisecond

// session is an agent's connection in one epoch.
type session struct {
	cfg        *Config
	lead       *leadership
	stream     rpc.Sessions_SessionServer
	node       task.NodeID
	epoch      uint64
	logVersion uint32 // the newest that the agent supports
	describer  *describer
	cancel     context.CancelCauseFunc
	out        chan *ecsv1.ControlMessage
	beats      *beats
	images     *inventory.Report
	sent       map[task.AttemptID]bool      // attempts that the agent has; used only by write
	supplied   map[task.AttemptID]bool      // the attempts that wait for files; only sync uses it
	recalled   recalls                      // the attempts whose recall was sent; only sync uses it
	hostsSent  map[task.AttemptID]sentHosts // used only by write
	tokens     attemptTokens                // used only by write

	// guarded by leadership.mu
	warm          map[uint64]int // warm containers by the hash of their shape; immutable
	lastHeartbeat time.Duration
	// whether the agent accepts the output of others, and how many bytes
	takesSpool   bool
	spoolFree    int64
	opened       time.Time
	copiesToDrop map[task.AttemptID]bool // output whose copy the agent may have to delete

	dropReady chan struct{} // one slot: there are copiesToDrop

	done chan struct{} // closed at the end
}

var (
	errReplaced  = errors.New("the agent opened another session")
	errLeaseOver = errors.New("the lease has expired")
)

// serve runs one session until the stream, the lease or the term ends.
func (t *leadership) serve(stream rpc.Sessions_SessionServer, hello *ecsv1.Hello) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	stop := context.AfterFunc(t.ctx, func() { cancel(context.Canceled) })
	defer stop()

	s := &session{cfg: t.cfg, lead: t, stream: stream, node: task.NodeID(hello.GetNode().GetId()),
		logVersion: version.KnownLog(hello.GetRules()), cancel: cancel,
		out: make(chan *ecsv1.ControlMessage, 64), beats: newBeats(), recalled: make(recalls),
		hostsSent: make(map[task.AttemptID]sentHosts), supplied: make(map[task.AttemptID]bool), sent: make(map[task.AttemptID]bool), done: make(chan struct{}),
		opened: time.Now(), copiesToDrop: make(map[task.AttemptID]bool), dropReady: make(chan struct{}, 1)}
	s.tokens = attemptTokens{issuer: t.cfg.Issuer, byAttempt: make(map[task.AttemptID]*issued)}
	welcome, err := s.open(ctx, hello)
	if err != nil || welcome == nil {
		return err
	}
	s.addSession()
	defer s.removeSession()
	if err := stream.Send(s.message(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Welcome{Welcome: welcome}})); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.write(ctx, g) })
	g.Go(func() error { return s.describer.run(ctx) })
	g.Go(func() error { return s.read(ctx, g) })
	ended := make(chan error, 1)
	go func() { ended <- g.Wait() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
	}
	// A Send to an agent that does not read returns only when the stream ends, and the
	// stream ends only when this function returns. The remaining goroutines end right
	// after that.
	select {
	case err := <-ended:
		return err
	case <-time.After(endWithin):
		return context.Cause(ctx)
	}
}

// open resumes or begins a registration. If welcome is nil, the agent was refused and has
// been told why.
func (s *session) open(ctx context.Context, hello *ecsv1.Hello) (*ecsv1.Welcome, error) {
	running := make([]task.AttemptID, 0, len(hello.GetRunning()))
	for _, r := range hello.GetRunning() {
		running = append(running, wire.ToAttemptID(r))
	}
	welcome, node := &ecsv1.Welcome{Lease: int64(task.DefaultLease), ImageChanges: true}, wire.ToNode(hello.GetNode())
	if epoch := hello.GetEpoch(); epoch != 0 {
		if !s.lead.leaseValid(s.node, epoch) {
			return nil, s.stream.Send(refused(true, "the registration has ended: its lease expired, or the node has registered again"))
		}
		s.epoch = epoch
		sn := s.cfg.Snapshot()
		for _, attempt := range running {
			if live(sn, attempt) {
				s.sent[attempt] = true
			} else {
				welcome.Forget = append(welcome.Forget, wire.FromAttemptID(attempt))
			}
		}
		unfit := node.Unfit
		if n := sn.Node(s.node); n != nil {
			unfit = n.Unfit // it may have changed between two sessions
		}
		s.describer = newDescriber(s.cfg, s.node, epoch, unfit, node)
		return welcome, s.describer.describe(ctx) // tasks must not be placed by outdated labels
	}

	if err := ctx.Err(); err != nil {
		return nil, err // agents of earlier releases show only in this way that they have given up a Hello
	}
	if last := lastEpoch(s.cfg.Snapshot(), s.node); hello.Replaces != nil && hello.GetReplaces() != last {
		return nil, s.stream.Send(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{
			Refused: &ecsv1.Refused{Reason: "the node has a registration that this hello does not know", Replace: &last}}})
	}
	s.lead.expire(s.node)
	running = withoutEndedSandboxes(s.cfg.Snapshot(), running, wire.ToAttemptIDs(hello.GetEnded()))
	out, err := s.cfg.Log.Propose(ctx, state.Register{Node: *node, Running: running})
	if err != nil {
		return nil, fmt.Errorf("register node %s: %w", s.node, err)
	}
	if out.Err != nil {
		return nil, refuse(s.stream, out.Err.Error())
	}
	s.epoch = out.Node.Epoch
	s.lead.startLease(s.node, s.epoch)
	s.describer = newDescriber(s.cfg, s.node, s.epoch, node.Unfit, nil)
	if out.Node.Capacity != node.Capacity { // The GPUs count only once an upgrade is finalized.
		s.describer.hello = node
	}
	for _, attempt := range running {
		s.sent[attempt] = true
	}
	for _, attempt := range out.Forget {
		delete(s.sent, attempt)
		welcome.Forget = append(welcome.Forget, wire.FromAttemptID(attempt))
	}
	s.cfg.Logger.Info("agent registered", "node", s.node, "name", node.Name, "zone", node.Zone, "epoch", s.epoch, "term", s.lead.term)
	return welcome, s.keepHosts(ctx, hello.GetHosts()) // without a Welcome, the agent registers again
}

// lastEpoch returns the epoch of a node's last registration, or 0 if the state has none.
func lastEpoch(sn *state.Snapshot, node task.NodeID) uint64 {
	if n := sn.Node(node); n != nil {
		return n.Epoch
	}
	return 0
}

// live reports whether this attempt has not ended according to the replicated state.
func live(sn *state.Snapshot, attempt task.AttemptID) bool {
	t := sn.Task(attempt.Task)
	return t != nil && t.Live() != nil && t.Live().AttemptID(t.ID) == attempt
}

func (s *session) message(m *ecsv1.ControlMessage) *ecsv1.ControlMessage {
	m.Term, m.Epoch = s.lead.term, s.epoch
	return m
}

// send queues a message for write.
func (s *session) send(ctx context.Context, m *ecsv1.ControlMessage) error {
	return wait.Send(ctx, s.out, s.message(m))
}

// write is the only goroutine that sends. It sends the answers to heartbeats, assignments and stops
// as soon as the replicated state changes, and the messages that others queued.
func (s *session) write(ctx context.Context, g *errgroup.Group) error {
	stopped := make(map[task.AttemptID]time.Duration)
	for {
		sn := s.cfg.Snapshot()
		changed := sn.WatchOn(s.node)
		failed, err := s.sync(sn, stopped)
		if err != nil {
			return err
		}
		for attempt, result := range failed {
			g.Go(func() error { return s.fail(ctx, attempt, result) })
		}
		secretsChanged, keysChanged := s.watchHeaders(sn)
		tokens := s.tokens.watch(sn)
	answers:
		for {
			select {
			case c := <-s.beats.checked:
				if err := s.answerHeartbeat(c); err != nil {
					return err
				}
			case m := <-s.out:
				if err := s.stream.Send(m); err != nil {
					return err
				}
			case <-s.dropReady:
				if err := s.sendDrops(); err != nil {
					return err
				}
			case <-changed:
				break answers
			case <-secretsChanged:
				break answers
			case <-keysChanged:
				break answers
			case <-tokens.settings:
				break answers
			case <-tokens.keys:
				break answers
			case <-tokens.due:
				break answers
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
}

// read handles the agent's messages until the stream ends.
func (s *session) read(ctx context.Context, g *errgroup.Group) error {
	messages, failed := make(chan *ecsv1.AgentMessage), make(chan error, 1)
	go wait.Forward(ctx, s.stream.Recv, messages, failed)
	slots := make(chan struct{}, reportsAtOnce)
	handing := false
	for {
		var m *ecsv1.AgentMessage
		select {
		case m = <-messages:
		case err := <-failed:
			if errors.Is(err, io.EOF) {
				return context.Canceled
			}
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
		switch {
		case m.GetHeartbeat() != nil:
			s.receiveHeartbeat(m.GetHeartbeat())
		case m.GetStatus() != nil:
			// Do not wait for the commit: the next message may be a heartbeat. An agent
			// sends at most one report per attempt at a time, which limits the
			// goroutines.
			received := time.Now()
			g.Go(func() error {
				if err := wait.Send(ctx, slots, struct{}{}); err != nil {
					return err
				}
				defer func() { <-slots }()
				return s.report(ctx, m.GetStatus(), received)
			})
		case m.GetHandOn() != nil && !handing:
			handing = true
			g.Go(func() error { return s.handOver(ctx) })
		case m.GetTaken() != nil:
			s.handleTaken(ctx, g, m.GetTaken())
		case m.GetGoodbye() != nil:
			return s.leave(ctx)
		}
	}
}

// report commits a status and acknowledges it.
func (s *session) report(ctx context.Context, st *ecsv1.AttemptStatus, received time.Time) error {
	attempt := wire.ToAttemptID(st.GetToken())
	var cmd state.Command
	final := st.GetResult() != nil
	if final {
		timings := wire.ToTimings(st.GetBill())
		s.lead.fillTimings(attempt, &timings)
		result := *wire.ToResult(st.GetResult())
		result.Attempt, result.Node = attempt.Attempt, s.node
		result.RefusedHosts = wire.ToReportedHosts(st.GetResult().GetRefusedHosts())
		checkStored(&result, s.cfg.Objects.Enabled())
		sn := s.cfg.Snapshot()
		if t := sn.UnfinishedTask(attempt.Task); t != nil {
			judgeKills(&result, &t.Spec, sn.LogVersion())
		}
		cmd = state.Finish{AttemptID: attempt, Node: s.node, Result: result, Timings: timings, StartedAt: wire.ToTime(st.GetStartedAt())}
	} else {
		cmd = state.Progress{AttemptID: attempt, Node: s.node, StartedAt: wire.ToTime(st.GetStartedAt())}
	}
	cmd = s.cfg.Failures.Complete(s.cfg.Snapshot(), cmd, st.GetOffline(), time.Now())
	out, err := s.cfg.Log.Propose(ctx, cmd)
	if err != nil {
		return fmt.Errorf("commit the report on task %s: %w", attempt.Task, err)
	}
	stale := errors.Is(out.Err, &task.Error{Code: task.CodeStale})
	if out.Err != nil && !stale {
		return fmt.Errorf("report on task %s: %w", attempt.Task, out.Err)
	}
	s.cfg.Metrics.AddSample([]string{"dispatch", "report_ms"}, float32(time.Since(received).Seconds()*1000))
	return s.send(ctx, &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Status{Status: &ecsv1.StatusAnswer{
		Token: st.GetToken(), Final: final || stale, Stale: stale}}})
}
