package membership

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"ecs/control/peer"
	"ecs/control/state"
	"ecs/internal/gossip"
)

func TestNodeStopsIfTheClusterWasRecoveredWithoutIt(t *testing.T) {
	record := state.NewStore(state.Limits{})
	record.Recovered(10, "mine")
	const early, late = time.Second, time.Hour // since this node started
	for _, tt := range []struct {
		name  string
		other gossip.Member
		since time.Duration
		led   bool
		want  error
	}{
		{"the same recovery", gossip.Member{Incarnation: 1, Recovery: "mine"}, early, false, nil},
		{"a node of an earlier incarnation", gossip.Member{Recovery: ""}, early, false, nil},
		{"a node without a known recovery", gossip.Member{Incarnation: 1}, early, false, nil},
		{"a later incarnation", gossip.Member{Incarnation: 2, Recovery: "next"}, late, false, ErrStale},
		{"a later incarnation, this node has just started and has a leader", gossip.Member{Incarnation: 2, Recovery: "next"}, early, true, ErrStale},
		{"a later incarnation, this node belongs to a majority", gossip.Member{Incarnation: 2, Recovery: "next"}, late, true, nil},
		{"another recovery, this node has just started", gossip.Member{Incarnation: 1, Recovery: "other"}, early, true, ErrApart},
		{"another recovery, this node started earlier", gossip.Member{Incarnation: 1, Recovery: "other"}, late, true, nil},
	} {
		s := &Node{cfg: Config{Self: gossip.Member{ID: "c1"}, Peers: peer.NewClient(nil, record, nil, nil, nil), Log: slog.New(slog.DiscardHandler)}, started: time.Now().Add(-tt.since)}
		tt.other.ID, tt.other.Role = "c2", roleControl
		if err := s.compareRecoveries([]gossip.Member{{ID: "c1", Role: roleControl, Incarnation: 9}, tt.other}, tt.led, map[string]bool{}); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.name, err, tt.want)
		}
	}
}
