package membership

import (
	"testing"

	"ecs/control/state"
	"ecs/internal/gossip"
)

// test/simulation checks what a node does about such a claim.
func TestWhichNodesClaimToHaveReplacedTheCluster(t *testing.T) {
	sn := state.NewStore(state.Limits{}).Recovered(10, "mine")
	for _, tt := range []struct {
		name  string
		other gossip.Member
		want  bool
	}{
		{"the same recovery", gossip.Member{Incarnation: 1, Recovery: "mine"}, false},
		{"an earlier incarnation, or a provisional one", gossip.Member{}, false},
		{"no known recovery", gossip.Member{Incarnation: 1}, false},
		{"a later incarnation", gossip.Member{Incarnation: 2, Recovery: "next"}, true},
		{"another recovery", gossip.Member{Incarnation: 1, Recovery: "other"}, true},
	} {
		tt.other.Role = roleControl
		if _, got := successor([]gossip.Member{tt.other}, sn); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
