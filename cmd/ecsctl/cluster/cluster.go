// Package cluster is `ecsctl cluster`, `ecsctl join` and `ecsctl leave`.
package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/ops/check/doctor"
	"ecs/proto/api"
)

// Command is `ecsctl cluster`.
func Command(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "status", Short: "Show the leader, the control nodes and the health of the cluster", Args: cli.NoArgs, Example: "  ecsctl cluster status"}
	cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.Cluster, error) {
		info, err := client.Cluster(ctx)
		if err == nil {
			info.Backups = doctor.CheckBackups(ctx, client, info, false)
		}
		return info, err
	}, func(info *api.Cluster) error { return showCluster(e.Stdout, info) })
	return cli.Group("cluster", "Create a cluster, show its state, change its settings, and save, recover or upgrade it", c,
		clusterSettings(e), clusterSet(e), clusterUnset(e),
		clusterInit(e), clusterAdminKey(e), clusterBackup(e), clusterSnapshot(e), clusterRestore(e), clusterRecover(e),
		clusterSweep(e), rotateGossipKey(e), clusterUpgrade(e))
}

func showCluster(w io.Writer, c *api.Cluster) error {
	s := cli.NewSheet(w)
	s.Line("Cluster", c.Name)
	s.Line("Served by", c.Node)
	s.Line("Version", c.Version)
	s.Line("Leader", cmp.Or(c.Leader, "none at the moment"))
	s.Line("Term", strconv.FormatUint(c.Term, 10))
	s.Line("Applied", strconv.FormatUint(c.Applied, 10))
	if c.LastIndex > 0 {
		s.Line("Log ends at", fmt.Sprintf("term %d, index %d", c.LastTerm, c.LastIndex))
	}
	if c.Stale {
		s.Line("State", "may be old, because this node is not in step with a leader")
	}
	s.Line("Tasks", fmt.Sprintf("%d pending, %d backing off, %d running, %d paused, %d finished", c.Tasks.Pending, c.Tasks.BackingOff, c.Tasks.Live, c.Tasks.Paused, c.Tasks.Finished))
	s.Line("Replicas", doctor.DescribeComparison(c))
	s.Line("Backups", doctor.DescribeBackups(c.Backups))
	showGossipKey(s, c)
	health := "ready"
	switch {
	case !c.Health.Ready:
		health = "not ready"
	case c.Leader == "": // A control node remains ready during an election.
		health = "no leader at the moment, so tasks can't be accepted yet"
	}
	s.Line("Health", health)
	for _, reason := range c.Health.Reasons {
		s.Line("  because", reason)
	}
	for _, warning := range c.Health.Warnings {
		s.Line("  warning", warning)
	}
	for _, check := range c.Health.Checks {
		word := "good"
		if !check.OK {
			word = "bad"
		}
		if check.Detail != "" {
			word += ": " + check.Detail
		}
		s.Line("  "+check.Name, word)
	}
	if err := s.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return memberTable(c).Print(w)
}

// memberTable lists the members of gossip, and which control nodes are voters.
func memberTable(c *api.Cluster) *cli.Table {
	t := cli.NewTable("NAME", "ROLE", "ZONE", "VOTER", "HTTP", "VERSION", "ID")
	voters := make(map[string]api.Voter, len(c.Voters))
	for _, v := range c.Voters {
		voters[v.ID] = v
	}
	row := func(name, role, zone, http, version, id string) {
		vote := ""
		if v, known := voters[id]; known && v.Voter {
			vote = "yes"
			if id == c.Leader {
				vote = "leader"
			}
		}
		delete(voters, id)
		t.Add(name, role, zone, vote, http, version, id)
	}
	members := slices.SortedFunc(slices.Values(c.Members), func(a, b api.Member) int {
		return cmp.Or(strings.Compare(b.Role, a.Role), strings.Compare(a.Name, b.Name)) // control nodes first
	})
	for _, m := range members {
		row(m.Name, m.Role, m.Zone, m.HTTP, m.Version, m.ID)
	}
	for _, v := range c.Voters {
		if _, unseen := voters[v.ID]; unseen {
			row(cmp.Or(v.Name, v.Addr), "control, not seen", "", "", "", v.ID)
		}
	}
	return t
}
