package gossip

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"ecs/internal/gossip/gossiptest"
	"ecs/internal/wait"
)

// threeControls makes all members but the first three agents.
func threeControls(c *Config) {
	if !slices.Contains([]string{"m0", "m1", "m2"}, c.Self.ID) {
		c.Self.Role = "agent"
	}
}

func lists(m *Members, id string) bool {
	return slices.ContainsFunc(m.Snapshot(), func(m Member) bool { return m.ID == id })
}

// within is like until, with a limit that is a promise.
func (s *swarm) within(limit time.Duration, what string, ok func() bool) {
	s.t.Helper()
	began := time.Now()
	if s.until(what, ok); time.Since(began) > limit {
		s.t.Errorf("%s: after %s, want at most %s", what, time.Since(began), limit)
	}
}

// A member that was cut off spreads its reports of dead members when it returns (hashicorp/consul issue 5928).
func TestReportsFromTheOtherSideOfACutDropNobody(t *testing.T) {
	inBubbleWith(t, 5, threeControls, func(s *swarm) {
		cut := s.members[4]
		for range 3 {
			s.until("all know each other", func() bool {
				return !slices.ContainsFunc(s.members, func(m *Members) bool { return m.others() != 4 })
			})
			s.net.Isolate("m4")
			s.until("it takes a member for dead", func() bool { return cut.others() < 4 })
			s.net.HealAll()
			for range 100 {
				time.Sleep(50 * time.Millisecond)
				for i := range 4 {
					if !lists(s.members[0], s.name(i)) || !lists(s.members[i], "m0") {
						t.Fatalf("m0 and m%d reach each other, but one has dropped the other", i)
					}
				}
			}
		}
	})
}

func TestMembersAreListedSoonAfterAPartition(t *testing.T) {
	inBubbleWith(t, 6, threeControls, func(s *swarm) {
		s.until("the agents see the control nodes", func() bool { return s.see(4, s.members[3:]...) })
		s.net.Partition([]string{"m0", "m1", "m3"}, []string{"m2", "m4", "m5"})
		time.Sleep(2 * time.Minute)
		if !s.see(3, s.members[:4]...) || !s.see(2, s.members[4:]...) {
			t.Error("a member of the other side is still listed")
		}
		s.net.HealAll()
		s.within(callEvery+time.Second, "all are listed", func() bool { return s.see(6, s.members[:3]...) && s.see(4, s.members[3:]...) })
		s.until("memberlist knows them too", func() bool {
			return !slices.ContainsFunc(s.members, func(m *Members) bool { return m.others() != 5 })
		})
	})
}

// Others remember a member as dead with a higher incarnation than it has after its restart
// (hashicorp/memberlist issue 311).
func TestARestartedMemberIsListedWithItsNewMetadata(t *testing.T) {
	inBubbleWith(t, 6, threeControls, func(s *swarm) {
		for i := range 20 {
			s.members[5].Update(func(m *Member) { m.CertificateEnds = int64(i + 1) })
			time.Sleep(3 * time.Second)
		}
		s.net.Host("m5").Crash(false)
		s.stops[5]()
		s.until("it is gone", func() bool { return s.see(5, s.members[:3]...) })
		s.net.Host("m5").Restart()
		s.start("m5", Config{Self: Member{ID: "m5", Version: "new"}})
		s.within(callEvery+time.Second, "its new version is listed", func() bool {
			return !slices.ContainsFunc(s.members[:3], func(m *Members) bool {
				return !slices.ContainsFunc(m.Snapshot(), func(m Member) bool { return m.Version == "new" })
			})
		})
	})
}

// A restarted control node of a large cluster needs some seconds until it knows all agents.
func TestAMemberAnswersACallerThatItDoesNotKnowYet(t *testing.T) {
	inBubble(t, 2, func(s *swarm) {
		s.tune = func(c *Config) { c.Join = nil }
		caller := s.add()
		<-caller.Ready()
		caller.alive("m0", s.members[0].Self())
		caller.dead("m0")
		wait.Notify(caller.reported)
		time.Sleep(2 * callEvery)
		if !lists(caller, "m0") {
			t.Error("the member was dropped")
		}
	})
}

func TestAMemberThatHasLeftAndWaitsIsNotListedAgain(t *testing.T) {
	inBubble(t, 3, func(s *swarm) {
		s.stops[2]()
		time.Sleep(time.Minute)
		s.tune = func(c *Config) { c.Join = nil }
		again := s.start("m2", Config{Self: Member{ID: "m2", Role: "control"}})
		time.Sleep(time.Minute)
		if !s.see(2, s.members[:2]...) || !s.see(1, again) {
			t.Error("it is a member again")
		}
		if _, anyAbsent := s.members[0].due(time.Now().Add(callFor)); anyAbsent {
			t.Errorf("it is still called after %s", callFor)
		}
	})
}

// silent is the delegate of earlier releases, which ignore messages.
type silent struct{ delegate }

func (silent) NotifyMsg([]byte) {}

func TestAMemberThatIgnoresCallsIsListedAsMemberlistSays(t *testing.T) {
	inBubble(t, 2, func(s *swarm) {
		transport, err := gossiptest.NewTransport(s.net.Host("old"), 7946)
		if err != nil {
			t.Fatal(err)
		}
		old := New(Config{Self: Member{ID: "old", Role: "agent"}, Label: "test", Keys: s.members[0].cfg.Keys, Logger: slog.New(slog.DiscardHandler)})
		cfg := old.config(&network{Transport: transport, life: context.Background()})
		cfg.Delegate = silent{delegate{old}}
		list, err := memberlist.Create(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = list.Shutdown() }()
		for range 2 {
			s.until("it is listed", func() bool {
				_, err := list.Join([]string{s.members[0].Addr()})
				return err == nil && s.see(3, s.members...)
			})
			s.net.Isolate("old")
			s.until("it is dropped", func() bool { return s.see(2, s.members...) })
			s.net.HealAll()
		}
	})
}

func FuzzMessage(f *testing.F) {
	f.Add(message{kind: call, from: "a", body: []byte("127.0.0.1:7946")}.packet())
	f.Add(message{kind: answer, from: "a", body: []byte{10, 1, 0}}.packet())
	f.Fuzz(func(t *testing.T, packet []byte) {
		if msg := parseMessage(packet); msg.kind != 0 && !bytes.Equal(msg.packet(), packet) {
			t.Errorf("got %q back, want %q", msg.packet(), packet)
		}
		m := New(Config{Self: Member{ID: "c", Role: "control"}, Logger: slog.New(slog.DiscardHandler)})
		if m.receive(packet); len(m.Snapshot()) != 1 {
			t.Error("a stranger is listed")
		}
	})
}
