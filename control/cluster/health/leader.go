package health

import (
	"fmt"
	"slices"
	"time"

	"ecs/internal/gossip"
	"ecs/proto/api"
)

// leaderlessLimit is how long a node may have no leader before its health check fails. It
// is longer than an election.
const leaderlessLimit = 10 * time.Second

func (r *Reporter) checkLeader() api.Check {
	c := api.Check{Name: "raft"}
	id, _ := r.cfg.Raft.Leader()
	silent := r.cfg.Raft.LastContact()
	switch damage := r.cfg.Raft.Damage(); {
	case damage != nil:
		c.Detail = "waiting for the leader to replace this node's data, because " + damage.Error()
	case id == "" && silent > leaderlessLimit:
		c.Detail = fmt.Sprintf("no contact with a leader for %s: %s%s",
			silent.Round(time.Second), r.whyLeaderless(), r.logEnd())
	case id == "" && !r.cfg.Raft.HasState():
		c.Detail = "not part of a cluster yet"
	case !r.cfg.Peers.CaughtUp():
		c.Detail = "not up to date yet: no leader found since the start" + r.logEnd()
	case id == "": // load balancers should not react to an election
		c.OK = true
		c.Detail = fmt.Sprintf("no leader for %s: an election is in progress, "+
			"or a majority of the control nodes is unreachable", silent.Round(time.Second))
	default:
		c.OK, c.Detail = true, "leader "+id
	}
	return c
}

// whyLeaderless names the most likely reason why this node finds no leader.
func (r *Reporter) whyLeaderless() string {
	self, members := r.cfg.Gossip.Self(), r.cfg.Gossip.Controls()
	voters, seen := r.voters(), 0
	configured := self.RaftAddr
	for _, v := range r.cfg.Raft.Voters() {
		if v.ID == self.ID {
			configured = v.Addr
		}
		if v.Voter && slices.ContainsFunc(members, func(m gossip.Member) bool { return m.ID == v.ID }) {
			seen++
		}
	}
	switch {
	case 2*seen > voters: // Gossip lists a node for a while after it has stopped.
		return fmt.Sprintf("%d of the %d voting control nodes were seen lately; check that they still run and have "+
			"their data, and that they can reach this node at %s", seen, voters, self.RaftAddr)
	case configured != self.RaftAddr:
		return fmt.Sprintf("this node's address has changed from %s to %s, and it sees %d of the %d voting "+
			"control nodes; run `ecsctl join --role control ADDRESS` on its machine, with the present address of "+
			"another control node", configured, self.RaftAddr, seen, voters)
	}
	return fmt.Sprintf("a majority of the %d voting control nodes must be running", voters)
}

// logEnd returns a clause by which an operator can choose the survivor of a lost majority. It is part of the
// health check, because a node that has restarted without a leader accepts no API key.
func (r *Reporter) logEnd() string {
	term, index := r.cfg.Raft.LastEntry()
	if index == 0 {
		return ""
	}
	return fmt.Sprintf("; this node's state may be old, and its log ends at term %d, index %d", term, index)
}

func (r *Reporter) voters() (count int) {
	for _, v := range r.cfg.Raft.Voters() {
		if v.Voter {
			count++
		}
	}
	return count
}
