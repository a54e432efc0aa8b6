package gossip

import (
	"testing"
	"time"

	"ecs/internal/gossip/gossiptest"
	"ecs/internal/wait"
)

// Those who follow the control nodes would otherwise do their work for each of a thousand agents.
func TestAgentsDoNotChangeTheControls(t *testing.T) {
	inBubbleWith(t, 4, threeControls, func(s *swarm) {
		time.Sleep(time.Minute)
		control, agent := s.members[0], s.members[3]
		controls, atAgent := control.ControlsChanged(), agent.Changed()
		other := s.add()
		s.until("it has joined", func() bool { return lists(control, "m4") })
		other.Update(func(m *Member) { m.Problem = "none" })
		time.Sleep(time.Minute)
		s.stops[4]()
		s.until("it has left", func() bool { return !lists(control, "m4") })
		if wait.IsClosed(controls) || wait.IsClosed(atAgent) || len(control.Controls()) != 3 {
			t.Error("an agent has changed the list of control nodes, or that of another agent")
		}
		s.stops[2]()
		s.until("a control node has left", func() bool { return wait.IsClosed(controls) && len(control.Controls()) == 2 })
	})
}

func TestAnUpdateThatChangesNothingSendsNothing(t *testing.T) {
	inBubble(t, 3, func(s *swarm) {
		m := s.members[0]
		sentInAMinute := func(eachSecond func()) int64 {
			before, _ := m.cfg.Transport.(*gossiptest.Transport).Sent()
			for range 60 {
				eachSecond()
				time.Sleep(time.Second)
			}
			after, _ := m.cfg.Transport.(*gossiptest.Transport).Sent()
			return after - before
		}
		time.Sleep(time.Minute)
		idle := sentInAMinute(func() {})
		if got := sentInAMinute(func() { m.Update(func(*Member) {}) }); got > idle*3/2 {
			t.Errorf("sent %d bytes, and %d without updates", got, idle)
		}
	})
}
