package gossip

import (
	"context"
	"slices"
	"testing"
	"time"

	"ecs/internal/gossip/gossiptest"
)

// A restarted control node has the addresses of its agents only once it has a leader.
func TestAddressesThatAreKnownSoonAfterTheStartAreTriedSoon(t *testing.T) {
	inBubbleWith(t, 0, func(c *Config) { c.Join = nil }, func(s *swarm) {
		agent, began := s.add(), time.Now()
		control := s.start("control", Config{Self: Member{ID: "control", Role: "control"}, Rejoin: func(context.Context, []Member) []string {
			if time.Since(began) < 2*time.Second {
				return nil
			}
			return []string{agent.Addr()}
		}})
		s.within(5*time.Second, "it is listed", func() bool { return s.see(2, control) })
	})
}

// noPackets is a transport on which no gossip gets through, as if it were full of other news.
type noPackets struct{ *gossiptest.Transport }

func (noPackets) WriteTo([]byte, string) (time.Time, error) { return time.Now(), nil }

func TestControlNodesTellEachOtherTheirChangesDirectly(t *testing.T) {
	inBubbleWith(t, 3, func(c *Config) { c.Transport = noPackets{c.Transport.(*gossiptest.Transport)} }, func(s *swarm) {
		for _, version := range []string{"1", "2", "3"} {
			time.Sleep(time.Minute)
			s.members[0].Update(func(m *Member) { m.Version = version })
			s.within(announceWithin+time.Second, "the change is known", func() bool {
				return !slices.ContainsFunc(s.members, func(m *Members) bool { return m.Controls()[0].Version != version })
			})
		}
	})
}
