package cluster

import (
	"bytes"
	"strings"
	"testing"

	"ecs/proto/api"
)

func TestClusterStatusMarksAnOldState(t *testing.T) {
	var out bytes.Buffer
	if err := showCluster(&out, &api.Cluster{Applied: 8192, Stale: true, LastTerm: 4, LastIndex: 9000}); err != nil {
		t.Fatal(err)
	}
	if got := out.String(); !strings.Contains(got, "may be old") || !strings.Contains(got, "term 4, index 9000") {
		t.Errorf("got\n%s", got)
	}
}

func TestClusterStatusShowsVotersThatAreNotSeen(t *testing.T) {
	c := &api.Cluster{Name: "dev", Leader: "1", Voters: []api.Voter{{ID: "1", Voter: true}, {ID: "2", Voter: true}},
		Members: []api.Member{{ID: "1", Role: "control", Zone: "a"}, {ID: "9", Role: "agent", Zone: "b"}},
		Health:  api.Health{Reasons: []string{"no leader for 10 s"}, Warnings: []string{"expires at noon"}, Checks: []api.Check{{Name: "disk", OK: true}}}}
	var out bytes.Buffer
	if err := showCluster(&out, c); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"not ready", "no leader for 10 s", "expires at noon", "disk:", "leader", "control, not seen"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("lacks %q:\n%s", want, out.String())
		}
	}
}
