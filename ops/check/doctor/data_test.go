package doctor

import (
	"testing"

	"ecs/proto/api"
)

func TestTheLastComparisonIsJudged(t *testing.T) {
	c := &api.Cluster{Voters: []api.Voter{{ID: "1", Name: "c1"}, {ID: "2", Name: "c2"}, {ID: "3"}}}
	want(t, "none", data(c), OK, "not compared since")
	c.Comparison = &api.Comparison{Index: 9, Equal: []string{"2", "1"}, Skipped: []string{"3"}}
	want(t, "equal", data(c), OK, "c1, c2 equal; 3 not compared (entry 9")
	c.Comparison = &api.Comparison{Equal: []string{"1", "3"}, Different: []string{"2"}}
	want(t, "different", data(c), Fault, "c2 different from the majority")
	c.Comparison = &api.Comparison{Undecided: []string{"1", "2"}}
	want(t, "undecided", data(c), Fault, "no state has a majority")
	want(t, "alone", data(&api.Cluster{Voters: c.Voters[:1]}), OK, "only one control node")
}

func TestWarningsAboutTheDiskAreNotAboutCertificates(t *testing.T) {
	c := &api.Cluster{Health: api.Health{Warnings: []string{"the disk has only 232 MiB free (runbook: A disk is full)"}}}
	want(t, "data", data(c), Warning, "232 MiB")
	want(t, "certificates", certificates(c), OK, "none expires")
}
