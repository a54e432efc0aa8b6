package cluster

import (
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

func clusterUpgrade(e *cli.Env) *cobra.Command {
	return cli.Group("upgrade", "Show the progress of an upgrade to a newer version, and finalize it", upgradeStatus(e), upgradeFinalize(e))
}

func upgradeStatus(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "status", Args: cli.NoArgs,
		Short: "Show each node's version, the rules in use, and the next step (requires a key with the role operate)", Example: "  ecsctl cluster upgrade status"}
	json := cli.JSONFlag(c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		u, err := client.Upgrade(c.Context())
		if err != nil {
			return fmt.Errorf("get the progress of the upgrade: %w", err)
		}
		if *json {
			return cli.PrintJSON(e.Stdout, u)
		}
		return showUpgrade(e.Stdout, u)
	}
	return c
}

func upgradeFinalize(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "finalize", Args: cli.NoArgs,
		Short: "Enable the features of the new version; after that no control node can go back (requires an admin key)",
		Long: "Switch the cluster to the newest rules that every control node knows. The leader does\n" +
			"this automatically once all control nodes have run the new version for an hour\n" +
			"(upgrade_finalize_after in their settings).\n\n" +
			"After that no control node can go back to the previous version.",
		Example: "  ecsctl cluster upgrade finalize"}
	c.RunE = func(c *cobra.Command, _ []string) error {
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		u, err := client.FinalizeUpgrade(c.Context())
		if err != nil {
			return fmt.Errorf("finalize the upgrade: %w", err)
		}
		return e.Done(fmt.Sprintf("the cluster uses rules %d", u.Rules))
	}
	return c
}

func showUpgrade(w io.Writer, u *api.Upgrade) error {
	s := cli.NewSheet(w)
	rules := strconv.FormatUint(uint64(u.Rules), 10)
	if u.RulesVersion != "" {
		rules += ", since version " + u.RulesVersion
	}
	s.Line("Rules in use", rules)
	s.Line("Known to all control nodes", strconv.FormatUint(uint64(u.Known), 10))
	undo := "no: the newest rules are in use"
	if u.Reversible {
		undo = "yes: install the previous version on any control node"
	}
	s.Line("Can be undone", undo)
	if !u.FinalizeAt.IsZero() {
		s.Line("Finalized automatically at", u.FinalizeAt.Local().Format(time.DateTime))
	}
	s.Line("Next step", u.Next)
	if err := s.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(w)
	t := cli.NewTable("NAME", "ROLE", "VERSION", "KNOWS RULES", "STATE", "ID")
	for _, n := range u.Nodes {
		state := "there"
		if !n.Seen {
			state = "does not answer"
		}
		known := ""
		if n.Rules > 0 {
			known = strconv.FormatUint(uint64(n.Rules), 10)
		}
		t.Add(n.Name, n.Role, n.Version, known, state, n.ID)
	}
	return t.Print(w)
}
