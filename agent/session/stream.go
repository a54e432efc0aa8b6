package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"ecs/agent/runner"
	"ecs/agent/upload"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/version"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// openTimeout limits how long the agent may take to open a stream to a control node.
	openTimeout = time.Second
	// helloTimeout limits the wait for the leader's response to the Hello, the agent's first message. The response
	// grants a lease of 10 s, counted from when the Hello was sent. The agent gives up a lease 2 s before it expires,
	// so a response after more than 8 s would be useless.
	helloTimeout = task.DefaultLease - task.FenceAhead
)

// leaderStream holds the state of one gRPC stream to the control node that the agent believes to be the leader.
type leaderStream struct {
	cfg              *Config
	targets          *targets
	goodbyeRequested <-chan struct{}
	addr             string
	// leaseLapsed is closed when the node or one of its attempts loses its lease. The stream must then end.
	leaseLapsed  <-chan struct{}
	ctx          context.Context // ctx ends together with the stream.
	cancel       context.CancelCauseFunc
	awaitTurn    func(context.Context, task.AttemptID) error
	proposeImage func(context.Context, task.AttemptID, task.ImagePin) (task.ImagePin, error)
	client       rpc.SessionsClient
	stream       rpc.Sessions_SessionClient
	// epoch is the number of the node's latest registration with the leader. It is carried over from the previous
	// stream, and updated when the leader responds to the agent's first message on this stream.
	epoch uint64
	// term is the highest Raft term that the agent has seen. It is updated from the leader's first response.
	term       uint64
	heartbeats heartbeats
	lookout    *lookout
	// images tracks which of the node's images have been reported to the leader. Once the session is open, only the
	// goroutine of leaderStream.send uses this field.
	images imageReport
	// goodbyeSent is set just before the Goodbye message is sent. The leader confirms a Goodbye by closing the stream
	// without an error.
	goodbyeSent atomic.Bool
}

// open opens the stream, sends the agent's first message (the Hello) and handles the response.
func (l *leaderStream) open(ctx context.Context, conn *grpc.ClientConn, epoch uint64, running []Unsettled) error {
	timeout := time.AfterFunc(openTimeout, func() { l.cancel(errUnreachable) })
	defer timeout.Stop()
	l.client = rpc.NewSessionsClient(conn)
	stream, err := l.client.Session(ctx)
	if err != nil {
		return fmt.Errorf("open a session: %w", err)
	}
	l.stream = stream
	l.lookout.expectWelcome(epoch == 0)
	timeout.Stop()
	timeout = time.AfterFunc(helloTimeout, func() { l.cancel(errSilent) })
	defer timeout.Stop()
	sent := l.cfg.Now()
	hello := &ecsv1.Hello{Node: wire.FromNode(l.cfg.Node()), Epoch: epoch, Rules: version.Log}
	nameAttempts(hello, running)
	if epoch == 0 {
		hello.Replaces = new(l.epoch)
	}
	if err := stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Hello{Hello: hello}}); err != nil && !errors.Is(err, io.EOF) {
		// An io.EOF from Send does not get here. It would only say that the stream has ended, so in that case the code
		// goes on to Recv, which returns the reason.
		return fmt.Errorf("say hello: %w", err)
	}
	m, err := stream.Recv()
	if err != nil {
		return fmt.Errorf("say hello: %w", explainEOF(err))
	}
	return l.welcome(m, epoch, sent)
}

func (l *leaderStream) welcome(m *ecsv1.ControlMessage, helloEpoch uint64, sent time.Duration) error {
	if err := l.checkRefused(m); err != nil {
		return err
	}
	w := m.GetWelcome()
	forget := wire.ToAttemptIDs(w.GetForget())
	switch {
	case w == nil:
		return fmt.Errorf("%w to a hello: %T", errUnexpected, m.GetKind())
	case m.GetTerm() < l.term:
		return errOldTerm
	case !l.cfg.Lease.Welcome(l.leaseLapsed, m.GetEpoch(), sent, time.Duration(w.GetLease()), forget...):
		return errLeaseLapsed
	}
	l.term, l.epoch = m.GetTerm(), m.GetEpoch()
	l.images = imageReport{asChanges: w.GetImageChanges()}
	// Avoid writing the lease to disk, because the write blocks if the disk hangs. An agent with a hung disk must still
	// be able to open a session, so that it can hand its tasks back to the leader. Write only if the leader has
	// registered the node anew (the epoch has changed), or has listed attempts that no longer belong to this node.
	if l.epoch != helloEpoch || len(forget) > 0 {
		l.cfg.Lease.Save()
	}
	l.cfg.Metrics.IncrCounter([]string{"agent", "sessions"}, 1)
	if helloEpoch == 0 {
		l.cfg.Metrics.IncrCounter([]string{"agent", "registrations"}, 1)
	}
	l.cfg.Log.Info("session open", "control", l.addr, "term", l.term, "epoch", l.epoch,
		"resumed", helloEpoch != 0, "forget", len(forget))
	for _, id := range forget {
		if err := l.cfg.Attempts.Answered(id, false, true); err != nil {
			return err
		}
	}
	return nil
}

// checkRefused returns an error if the message redirects or refuses this node.
func (l *leaderStream) checkRefused(m *ecsv1.ControlMessage) error {
	if r := m.GetRedirect(); r != nil {
		return &redirectError{addr: r.GetRpcAddr()}
	}
	r := m.GetRefused()
	switch {
	case r == nil:
		return nil
	case m.GetTerm() != 0 && m.GetTerm() < l.term:
		return errOldTerm // The refusal comes from a former leader, so it does not count.
	case r.Replace != nil:
		l.epoch = r.GetReplace()
		return errOtherEpoch
	case r.GetExpired():
		l.cfg.Lease.Revoke()
		return fmt.Errorf("%w: %s", errLeaseRevoked, r.GetReason())
	}
	return &refusedError{reason: r.GetReason()}
}

// serve exchanges messages until the stream has to end.
func (l *leaderStream) serve(ctx context.Context) error {
	in := make(chan *ecsv1.ControlMessage)
	received, sent := make(chan error, 1), make(chan error, 1)
	var both sync.WaitGroup
	both.Go(func() { received <- l.receive(ctx, in) })
	both.Go(func() { sent <- l.send(ctx) })
	err := l.handleMessages(ctx, in, received, sent)
	l.cancel(err)
	both.Wait()
	return err
}

// receive reads the leader's messages from the stream and forwards them to the given channel. It runs until an error
// occurs.
func (l *leaderStream) receive(ctx context.Context, in chan<- *ecsv1.ControlMessage) error {
	for {
		m, err := l.stream.Recv()
		if err != nil {
			return err
		}
		if err := wait.Send(ctx, in, m); err != nil {
			return err
		}
	}
}

// handleMessages handles the leader's messages until the stream has to end.
func (l *leaderStream) handleMessages(ctx context.Context, in <-chan *ecsv1.ControlMessage, received, sent <-chan error) error {
	l.lookout.expectAnswer()
	for {
		select {
		case m := <-in:
			answered, err := l.handle(m)
			if err != nil {
				return err
			}
			if answered {
				l.targets.contact(time.Now())
				l.lookout.expectAnswer()
			}
		case err := <-sent:
			if err != nil && !errors.Is(err, io.EOF) {
				return fmt.Errorf("send to %s: %w", l.addr, err)
			}
			// The sending goroutine has finished, because the stream has ended or the agent has said Goodbye. Keep
			// looping until the receiving goroutine reports why the stream has ended.
			sent = nil
		case err := <-received:
			if l.goodbyeSent.Load() && errors.Is(err, io.EOF) {
				return errSaidGoodbye
			}
			return fmt.Errorf("receive from %s: %w", l.addr, explainEOF(err))
		case <-l.cfg.Health.FeaturesChanged():
			return errNodeChanged
		case <-l.leaseLapsed:
			return errLeaseLapsed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// handle processes one message, and reports whether the message was the response to a heartbeat.
func (l *leaderStream) handle(m *ecsv1.ControlMessage) (answered bool, err error) {
	if err := l.checkRefused(m); err != nil {
		return false, err
	}
	switch {
	case m.GetTerm() < l.term:
		return false, errOldTerm
	case m.GetTerm() > l.term:
		return false, errNewTerm // After an election, the agent must open a new session.
	case m.GetEpoch() != l.epoch:
		return false, fmt.Errorf("%w: for epoch %d in epoch %d", errUnexpected, m.GetEpoch(), l.epoch)
	}
	switch kind := m.GetKind().(type) {
	case *ecsv1.ControlMessage_Leave:
		l.cfg.Log.Info("asked to leave the cluster")
		if l.cfg.Leave != nil {
			l.cfg.Leave()
		}
	case *ecsv1.ControlMessage_Heartbeat:
		sent, known := l.heartbeats.answered(kind.Heartbeat.GetNumber())
		if !known {
			return false, nil
		}
		if !l.cfg.Lease.Renew(l.epoch, sent) {
			return false, errLeaseLapsed
		}
		l.cfg.Warm.Drain(kind.Heartbeat.GetDrain())
		l.cfg.Disk.SetQueuedOwners(kind.Heartbeat.GetQueuedOwners())
		l.cfg.Prewarmer.Update(kind.Heartbeat.GetWishes())
		return true, nil
	case *ecsv1.ControlMessage_Assignment:
		return false, l.assign(kind.Assignment)
	case *ecsv1.ControlMessage_Stop:
		return false, l.cfg.Attempts.Stop(wire.ToAttemptID(kind.Stop.GetToken()), stopFor(kind.Stop), time.Duration(kind.Stop.GetGrace()))
	case *ecsv1.ControlMessage_Hosts:
		h := kind.Hosts
		return false, l.cfg.Attempts.SetHosts(wire.ToAttemptID(h.GetToken()), h.GetVersion(), h.GetAllowHosts(), wire.ToHeaders(h.GetHeaders()))
	case *ecsv1.ControlMessage_Identity:
		return false, l.cfg.Attempts.SetIdentity(wire.ToAttemptID(kind.Identity.GetToken()), kind.Identity.GetFiles())
	case *ecsv1.ControlMessage_Take:
		l.cfg.Receiver.Start(kind.Take)
	case *ecsv1.ControlMessage_CallOff:
		l.cfg.Receiver.Cancel(wire.ToAttemptID(kind.CallOff.GetToken()))
	case *ecsv1.ControlMessage_Grant:
		l.cfg.Sender.Grant(kind.Grant)
	case *ecsv1.ControlMessage_HandedOn:
		l.cfg.Sender.Update(kind.HandedOn)
	case *ecsv1.ControlMessage_Status:
		a := kind.Status
		return false, l.cfg.Attempts.Answered(wire.ToAttemptID(a.GetToken()), a.GetFinal(), a.GetStale())
	}
	// A message of an unknown kind comes from a leader with a newer version. It is safe to ignore, because leaders do
	// not rely on older agents understanding new messages.
	return false, nil
}

func (l *leaderStream) assign(a *ecsv1.Assignment) error {
	o := runner.Assignment{ID: wire.ToAttemptID(a.GetToken()), Spec: wire.ToSpec(a.GetSpec()), CID: a.GetCid(), Owner: a.GetOwner(), Trace: a.GetTrace(),
		Store: upload.Place{URL: a.GetObjectStore(), Folder: a.GetObjectFolder()}, ImageKey: task.ImageKey(a.GetImageKey()), Headers: wire.ToHeaders(a.GetHeaders())}
	o.Identity = a.GetIdentityFiles()
	if secrets := wire.ToSecrets(a.GetSecrets()); secrets != nil {
		o.Secrets = *secrets
	}
	if a.GetPaced() {
		o.AwaitTurn = l.awaitTurn
	}
	o.ImagePin = wire.ToImagePin(a.GetImagePin())
	if a.GetProposeImage() {
		o.ProposeImage = l.proposeImage
	}
	// Make the next heartbeat report the number of warm containers again. The leader may have lowered its own count
	// because it expects this attempt to use a warm container, and that guess can be wrong.
	l.cfg.Warm.Assigned()
	return l.cfg.Attempts.Assign(o)
}

func stopFor(m *ecsv1.StopAttempt) *runner.Stopped {
	s := &runner.Stopped{Outcome: task.Outcome(m.GetOutcome()), Reason: m.GetReason()}
	if s.Reason == "" && s.Outcome == task.DeadlineExceeded {
		s.Reason = "the task's total time limit was reached"
	}
	s.Reason = cmp.Or(s.Reason, "stopped on request")
	return s
}

// send sends heartbeats, and sends the status reports of attempts between the heartbeats. Once the session is open, no
// other goroutine writes to the stream. send returns nil after it has sent the Goodbye message.
func (l *leaderStream) send(ctx context.Context) error {
	l.cfg.Reporter.resend(0)
	tick := time.NewTicker(task.Heartbeat)
	defer tick.Stop()
	var sent sentVersions
	handoverStarted := l.cfg.Sender.Started()
	err := l.sendHeartbeat(&sent)
	for err == nil {
		select {
		case <-tick.C:
			l.cfg.Reporter.resend(resendAfter)
			err = l.sendHeartbeat(&sent)
			continue
		default: // The tick is checked first, so that a long queue of statuses cannot delay a heartbeat.
		}
		if report := l.cfg.Reporter.take(); report != nil {
			err = l.report(report)
			continue
		}
		select {
		case <-tick.C:
			l.cfg.Reporter.resend(resendAfter)
			err = l.sendHeartbeat(&sent)
		case <-l.cfg.Health.StateChanged():
			err = l.sendHeartbeat(&sent)
		case <-l.cfg.Reporter.ready:
		case <-l.cfg.Receiver.ResultsReady():
			err = l.sendTransferResults()
		case <-handoverStarted:
			// This node is leaving the cluster, and asks the leader to move its task output to other agents. The
			// request is sent once in each session, because a new leader does not know of an earlier request.
			handoverStarted = nil
			err = l.stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_HandOn{HandOn: &ecsv1.HandOn{}}})
		case <-l.goodbyeRequested:
			l.goodbyeSent.Store(true)
			err = l.stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Goodbye{Goodbye: &ecsv1.Goodbye{}}})
			if err == nil {
				return l.stream.CloseSend()
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

// sentVersions records what this session's heartbeats have already reported, so that unchanged data is not sent again.
type sentVersions struct {
	// warm tells which counts of warm containers were last sent to the leader. It holds the version number that
	// Warm.Hints returned with those counts, or 0 if none have been sent.
	warm uint64
}

// sendHeartbeat sends a heartbeat, with everything that has changed since the last one.
func (l *leaderStream) sendHeartbeat(sent *sentVersions) error {
	p := l.cfg.Health.State()
	h := &ecsv1.Heartbeat{Unfit: p.Unfit}
	l.images.fill(h, p)
	if counts, version := l.cfg.Warm.Hints(); version != sent.warm {
		sent.warm, h.HasParked = version, true
		for shape, n := range counts {
			h.Parked = append(h.Parked, &ecsv1.Parked{Shape: shape, Count: uint32(n)})
		}
	}
	if l.cfg.SpoolFree != nil {
		h.HasSpool, h.SpoolFree = true, l.cfg.SpoolFree()
	}
	h.Number = l.heartbeats.next(l.cfg.Now())
	return l.stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Heartbeat{Heartbeat: h}})
}

// sendTransferResults tells the leader whether this node has succeeded in copying task output from agents that are
// leaving the cluster.
func (l *leaderStream) sendTransferResults() error {
	return l.cfg.Receiver.SendResults(func(a *ecsv1.Taken) error {
		return l.stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Taken{Taken: a}})
	})
}

func (l *leaderStream) report(r *report) error {
	return l.stream.Send(&ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Status{Status: r.wire()}})
}

// heartbeats records the send time of each heartbeat that has no response yet. Its methods are safe for concurrent use.
type heartbeats struct {
	mu   sync.Mutex
	last uint64
	sent map[uint64]time.Duration
}

// next records that a heartbeat is sent now, and returns the heartbeat's number.
func (b *heartbeats) next(now time.Duration) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.sent == nil {
		b.sent = map[uint64]time.Duration{}
	}
	b.last++
	b.sent[b.last] = now
	return b.last
}

// answered returns the send time of the heartbeat with the given number. It forgets that heartbeat and all earlier
// ones.
func (b *heartbeats) answered(number uint64) (sent time.Duration, known bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	sent, known = b.sent[number]
	maps.DeleteFunc(b.sent, func(n uint64, _ time.Duration) bool { return n <= number })
	return sent, known
}
