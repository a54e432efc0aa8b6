package main

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/chaos/check"
)

const (
	mostStale  = 100 // number of statuses that are kept
	staleTimes = 3   // how often each of them is repeated in the next registration
)

// staleReporter makes an agent send stale reports. After each new registration it reports
// that attempts of the previous one, which had not ended then, have ended now. A correct
// agent forgets these attempts, but the replicated state must not depend on that (S4).
// The reports are sent in the agent's session, between its own messages.
type staleReporter struct {
	mu      sync.Mutex
	running map[task.AttemptID]bool // attempts of this registration, as far as known
	stale   []*ecsv1.AgentMessage   // to be sent several times
}

// option makes every session of an agent go through it.
func (g *staleReporter) option() grpc.DialOption {
	g.running = make(map[task.AttemptID]bool)
	return grpc.WithChainStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		open grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		s, err := open(ctx, d, conn, method, options...)
		return &reportingStream{s, g}, err
	})
}

type reportingStream struct {
	grpc.ClientStream
	g *staleReporter
}

// SendMsg implements grpc.ClientStream. The agent sends from only one goroutine, so the
// stale reports need no lock.
func (s *reportingStream) SendMsg(m any) error {
	if err := s.ClientStream.SendMsg(m); err != nil {
		return err
	}
	if said, ok := m.(*ecsv1.AgentMessage); ok {
		for _, more := range s.g.after(said) {
			if err := s.ClientStream.SendMsg(more); err != nil {
				return err
			}
		}
	}
	return nil
}

// RecvMsg implements grpc.ClientStream.
func (s *reportingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if heard, ok := m.(*ecsv1.ControlMessage); ok && err == nil && heard.GetStatus().GetFinal() {
		s.g.mu.Lock()
		defer s.g.mu.Unlock()
		delete(s.g.running, wire.ToAttemptID(heard.GetStatus().GetToken()))
	}
	return err
}

// after records the agent's message and returns the stale reports to send after it.
func (g *staleReporter) after(m *ecsv1.AgentMessage) (more []*ecsv1.AgentMessage) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case m.GetHello() != nil && m.GetHello().GetEpoch() == 0:
		claimed := make(map[task.AttemptID]bool) // those with a longer lease continue
		for _, tok := range m.GetHello().GetRunning() {
			claimed[wire.ToAttemptID(tok)] = true
		}
		for tok := range g.running {
			if claimed[tok] {
				continue
			}
			delete(g.running, tok)
			for range staleTimes {
				g.stale = append(g.stale, ended(tok))
			}
		}
		g.stale = g.stale[max(0, len(g.stale)-mostStale):]
	case m.GetStatus() != nil && len(g.running) < mostStale:
		g.running[wire.ToAttemptID(m.GetStatus().GetToken())] = true
	case m.GetHeartbeat() != nil: // the registration is committed, and its attempts will soon run elsewhere
		n := (len(g.stale) + staleTimes - 1) / staleTimes
		more, g.stale = g.stale[:n:n], g.stale[n:]
	}
	return more
}

// ended returns a report that an attempt exited with a code that no program uses.
func ended(tok task.AttemptID) *ecsv1.AgentMessage {
	return &ecsv1.AgentMessage{Kind: &ecsv1.AgentMessage_Status{Status: &ecsv1.AttemptStatus{Token: wire.FromAttemptID(tok),
		Result: &ecsv1.Result{Outcome: "exited", ExitCode: check.StaleExit, HasExit: true}}}}
}
