package dev

import (
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/ops/devcluster"
)

func devAdd(e *cli.Env) *cobra.Command {
	o := devcluster.AddOptions{}
	c := &cobra.Command{Use: "add", Short: "Add nodes to the cluster, one after the other", Args: cli.NoArgs, Example: "  ecsctl dev add --agents 1"}
	json := cli.JSONFlag(c)
	flags := c.Flags()
	flags.IntVar(&o.Agents, "agents", 0, "add `N` agents")
	flags.IntVar(&o.Controls, "controls", 0, "add `N` control nodes; at most 5 are voters")
	flags.StringVar(&o.Zone, "zone", "", "`ZONE` of all new nodes (default: the zones with the fewest nodes)")
	flags.StringVar(&o.Dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	flags.DurationVar(&o.Within, "within", 2*time.Minute, "`DURATION` to wait at most")
	c.RunE = func(c *cobra.Command, _ []string) error {
		o.Progress = e.Stderr
		status, err := devcluster.Add(c.Context(), o)
		if err != nil {
			return err
		}
		return printDev(e, status, *json)
	}
	return c
}

func devRemove(e *cli.Env) *cobra.Command {
	o := devcluster.RemoveOptions{}
	c := &cobra.Command{Use: "remove NAME...", Short: "Remove nodes from the cluster, one after the other", Args: cli.AtLeastOne("a node's name"), Example: "  ecsctl dev remove a3"}
	json := cli.JSONFlag(c)
	flags := c.Flags()
	flags.StringVar(&o.Dir, "dir", devcluster.DefaultDir, "`DIRECTORY` of the cluster's files")
	flags.BoolVar(&o.Force, "force", false, "also remove nodes that can't leave in an orderly way")
	flags.DurationVar(&o.Within, "within", time.Minute, "`DURATION` to wait for each node at most")
	c.RunE = func(c *cobra.Command, names []string) error {
		o.Names, o.Progress = names, e.Stderr
		status, err := devcluster.Remove(c.Context(), o)
		if err != nil {
			return err
		}
		return printDev(e, status, *json)
	}
	return c
}
