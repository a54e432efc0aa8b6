package agent

import (
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// control is a fake control node, to which the agent under test connects.
type control struct {
	rpc.UnimplementedSessionsServer
	*cluster
	name string
}

func (n *control) Session(stream rpc.Sessions_SessionServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	c := n.cluster
	// Ignore a stale connection, which the agent gave up during a network outage. When the outage ends, the simulated
	// network still delivers the connection's first message (the Hello), and then closes the stream. wait.Sleep detects
	// that, because it returns an error if the stream is closed. A real leader uses a different check: it recognizes a
	// stale Hello by the field Hello.Replaces.
	if c.net.Dropped() > 0 && wait.Sleep(stream.Context(), time.Nanosecond) != nil {
		return nil
	}
	c.mu.Lock()
	c.visits = append(c.visits, n.name)
	if c.leader != n.name {
		addr := ""
		if c.redirectTo != "" {
			addr = c.redirectTo + ":7448"
		}
		c.mu.Unlock()
		return stream.Send(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Redirect{Redirect: &ecsv1.Redirect{RpcAddr: addr}}})
	}
	h := first.GetHello()
	if h.GetEpoch() == rpc.QuestionEpoch {
		c.mu.Unlock()
		return stream.Send(&ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{Refused: &ecsv1.Refused{Expired: true}}})
	}
	said := hello{at: time.Now(), control: n.name, epoch: h.GetEpoch(),
		running: wire.ToAttemptIDs(h.GetRunning()), node: wire.ToNode(h.GetNode())}
	c.hellos, c.warm = append(c.hellos, said), nil
	if c.onHello != nil {
		c.onHello(said)
	}
	c.judgeLease()
	answer := &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Welcome{Welcome: &ecsv1.Welcome{
		Lease: int64(task.DefaultLease), Forget: wire.FromAttemptIDs(c.forget)}}}
	switch {
	case c.refuse != "":
		answer = &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{Refused: &ecsv1.Refused{Reason: c.refuse}}}
	case h.GetEpoch() != 0 && (h.GetEpoch() != c.epoch || c.expired):
		answer = &ecsv1.ControlMessage{Kind: &ecsv1.ControlMessage_Refused{Refused: &ecsv1.Refused{Expired: true}}}
	case h.GetEpoch() == 0:
		c.epoch += 10
		c.expired = false
		c.lastResponse[c.epoch] = time.Now()
	}
	answer.Term, answer.Epoch = c.term, c.epoch
	if c.oldTerm {
		answer.Term--
	}
	welcomed := answer.GetWelcome() != nil
	slow := c.slowWelcome
	c.mu.Unlock()
	_ = wait.Sleep(stream.Context(), slow)
	c.mu.Lock()
	if welcomed && stream.Context().Err() == nil {
		c.stream = stream
	}
	c.mu.Unlock()
	c.send(stream, answer)
	if !welcomed {
		return nil
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.stream == stream {
			c.stream = nil
		}
	}()
	for {
		m, err := stream.Recv()
		if err != nil {
			c.settings(func() { c.broken++ })
			return err
		}
		if c.hear(stream, m) {
			return nil
		}
	}
}

// hear handles a message and reports whether it was a goodbye.
func (c *cluster) hear(stream rpc.Sessions_SessionServer, m *ecsv1.AgentMessage) bool {
	c.mu.Lock()
	answer := &ecsv1.ControlMessage{Term: c.term, Epoch: c.epoch}
	switch {
	case m.GetHeartbeat() != nil:
		c.beats = append(c.beats, m.GetHeartbeat())
		if m.GetHeartbeat().GetHasParked() {
			c.warm = map[uint64]int{}
			for _, p := range m.GetHeartbeat().GetParked() {
				c.warm[p.GetShape()] = int(p.GetCount())
			}
		}
		if c.judgeLease(); c.expired {
			answer.Kind = &ecsv1.ControlMessage_Refused{Refused: &ecsv1.Refused{Expired: true}}
		} else if !c.mute {
			c.lastResponse[c.epoch] = time.Now()
			answer.Kind = &ecsv1.ControlMessage_Heartbeat{Heartbeat: &ecsv1.HeartbeatAnswer{Number: m.GetHeartbeat().GetNumber(), Drain: c.drain, Wishes: c.prewarms}}
		}
	case m.GetStatus() != nil:
		st := m.GetStatus()
		c.statuses = append(c.statuses, status{at: time.Now(), attemptID: wire.ToAttemptID(st.GetToken()),
			startedAt: wire.ToTime(st.GetStartedAt()), result: wire.ToResult(st.GetResult()), timings: wire.ToTimings(st.GetBill())})
		if !c.noAcks {
			answer.Kind = &ecsv1.ControlMessage_Status{Status: &ecsv1.StatusAnswer{Token: st.GetToken(),
				Final: st.GetResult() != nil || c.stale, Stale: c.stale}}
		}
	case m.GetGoodbye() != nil:
		c.goodbye = time.Now()
		c.mu.Unlock()
		return true
	}
	c.mu.Unlock()
	if answer.Kind != nil {
		c.send(stream, answer)
	}
	return false
}

// cutOff disconnects the agent from all control nodes.
func (c *cluster) cutOff() { c.net.Isolate("a1") }

// elect makes the named control node the leader of the next Raft term. If dead is true, the old leader crashes and
// stops answering. Otherwise the old leader closes its connections to the agent, and then accepts new ones.
func (c *cluster) elect(name string, dead bool) {
	c.mu.Lock()
	old := c.leader
	c.leader, c.redirectTo = name, name
	c.term++
	c.stream = nil
	c.mu.Unlock()
	if dead {
		c.net.Host(old).Crash(true)
		return
	}
	synctest.Wait() // Wait until the gRPC server has begun to serve, because it cannot be stopped before that.
	c.servers[old].Stop()
	c.serve(old)
}

// command returns a task that runs a script in the fake container engine, for example "sleep 2s;exit 3". The comment on
// the type engine lists the possible steps.
func command(script string) task.Spec {
	return task.Spec{Image: "program", Command: strings.Fields(strings.ReplaceAll(script, ";", " ; "))}
}

func withLease(s task.Spec, lease time.Duration) task.Spec {
	s.Lease = lease
	return s
}

func has(attemptIDs []task.AttemptID, tok task.AttemptID) bool {
	return slices.Contains(attemptIDs, tok)
}

// judgeLease marks the agent's registration as expired if the agent has been out of contact for longer than its lease
// plus a safety margin, as a real leader does. It has no effect unless the test has set c.enforceLease.
func (c *cluster) judgeLease() {
	if c.enforceLease && time.Since(c.lastResponse[c.epoch]) >= task.DefaultLease+task.LeaseMargin {
		c.expired = true
	}
}
