package dashboard

import (
	"cmp"
	"slices"

	"ecs/proto/api"
)

// clusterView is the control nodes and their Raft.
type clusterView struct {
	api.Cluster
	LeaderName string
	Controls   []controlView
}

type controlView struct {
	ID, Name, Zone, Addr, HTTP, Version string
	Part                                string // role in the cluster: leader, voter, no vote, joining
	Silent                              bool   // not in the gossip membership
	Draining                            bool
}

func clusterPage(t *request) error {
	v := new(clusterView)
	if err := t.v.Ask("/v2/cluster", &v.Cluster); err != nil {
		return err
	}
	v.addControls()
	slices.SortFunc(v.Controls, func(a, b controlView) int { return cmp.Compare(a.Name+a.ID, b.Name+b.ID) })
	return t.renderLive("cluster", page{Title: "Control plane", Nav: "cluster", Data: v})
}

// addControls combines Raft's members with those of gossip. A control node may be in only
// one of the lists.
func (v *clusterView) addControls() {
	votes := make(map[string]api.Voter, len(v.Voters))
	for _, o := range v.Voters {
		votes[o.ID] = o
	}
	for _, m := range v.Members {
		if m.Role != "control" {
			continue
		}
		o, there := votes[m.ID]
		delete(votes, m.ID)
		c := controlView{ID: m.ID, Name: cmp.Or(m.Name, short(m.ID)), Zone: m.Zone, Addr: o.Addr, HTTP: m.HTTP, Version: m.Version, Draining: m.Draining, Part: part(o, there)}
		if o.Leader {
			v.LeaderName = c.Name
		}
		v.Controls = append(v.Controls, c)
	}
	for _, o := range votes {
		v.Controls = append(v.Controls, controlView{ID: o.ID, Name: cmp.Or(o.Name, short(o.ID)), Addr: o.Addr, Part: part(o, true), Silent: true})
	}
}

func part(o api.Voter, there bool) string {
	switch {
	case !there:
		return "joining"
	case o.Leader:
		return "leader"
	case o.Voter:
		return "voter"
	}
	return "no vote"
}
