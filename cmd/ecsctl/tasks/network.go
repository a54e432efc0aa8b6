package tasks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// Network is `ecsctl network`.
func Network(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "network ID",
		Short: "Show or replace the hosts that a task may reach",
		Long: `Show the hosts that a task may reach, and the last ones that it was refused.

--allow-host replaces the whole list, and --close empties it. When the command has succeeded,
the connections that the new list forbids are closed. The task must have been started with
run --allow-host or run --network hosts.`,
		Example: `  ecsctl network box
  ecsctl network box --allow-host packages.example.com --allow-host files.example.org
  ecsctl network box --close`,
		Args:              cli.ExactlyOne("a task's id"),
		ValidArgsFunction: CompleteFirst(e),
	}
	asJSON := cli.JSONFlag(c)
	values := c.Flags().StringArray("allow-host", nil, "`HOST` of the new allowlist, as for run; repeat it, or use commas")
	closes := c.Flags().Bool("close", false, "allow no host")
	var hosts []string
	c.PreRunE = func(*cobra.Command, []string) (err error) {
		if *closes && len(*values) > 0 {
			return cli.Usagef("--close can't be used with --allow-host, which already closes the network for all other hosts")
		}
		if hosts, err = cli.AllowedHosts(*values, ""); err != nil {
			return cli.Exit(cli.ExitUsage, err)
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		id, err := Find(ctx, e.Console, client, args[0])
		if err != nil {
			return err
		}
		box, changes := client.Sandbox(id), *closes || len(*values) > 0
		verb, ask := "show", box.Network
		if changes {
			verb, ask = "change", func(ctx context.Context) (*api.Network, error) { return box.SetAllowedHosts(ctx, hosts) }
		}
		n, err := ask(ctx)
		switch {
		case err != nil:
			return fmt.Errorf("%s the network of task %s: %w", verb, id, cli.WithListHint(err, cli.ListsTasks))
		case *asJSON:
			return cli.PrintJSON(e.Stdout, n)
		case changes:
			return e.Done(cli.Cell(fmt.Sprintf("Task %s may now reach %s.", id, hostsText(n.AllowHosts))))
		}
		err = showNetwork(e.Stdout, n, time.Now())
		if t, failed := client.Get(ctx, id); failed == nil { // the answer stands without advice
			t.RefusedHosts = n.RefusedHosts
			sayRefused(e.Console, t)
		}
		return err
	})
}

// AddRefusals sets the refused hosts of an unfinished task, which only its node knows, to those since a time
// of the node's clock. They serve as advice, so the task gets none if the node does not answer soon.
func AddRefusals(ctx context.Context, box *api.Sandbox, t *api.Task, since time.Time) {
	if t.Spec.Network != string(task.NetworkHosts) || t.Finished() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if n, err := box.Network(ctx); err == nil {
		t.Spec.AllowHosts = n.AllowHosts
		t.RefusedHosts = slices.DeleteFunc(n.RefusedHosts, func(r api.RefusedHost) bool { return r.LastAt.Before(since) })
	}
}

func hostsText(allowed []string) string { return cmp.Or(strings.Join(allowed, ", "), "no host") }

// showAllowed adds a network and its list to a sheet.
func showAllowed(s cli.Sheet, network string, allowed []string) {
	s.Line("Network", network)
	if network == string(task.NetworkHosts) {
		s.Line("Allowed hosts", hostsText(allowed))
	}
}

func showNetwork(w io.Writer, n *api.Network, now time.Time) error {
	s := cli.NewSheet(w)
	showAllowed(s, n.Network, n.AllowHosts)
	if err := s.Flush(); err != nil {
		return err
	}
	return showRefused(w, n.RefusedHosts, now)
}

func showRefused(w io.Writer, refused []api.RefusedHost, now time.Time) error {
	if len(refused) == 0 {
		return nil
	}
	t := cli.NewTable("HOST", "AGE", "REASON")
	for _, r := range refused {
		t.Add(r.Host, cli.Age(r.LastAt, now), r.Reason)
	}
	fmt.Fprintln(w, "\nRefused hosts:")
	return t.Print(w)
}

// sayRefused says how a task can reach the hosts that it was refused, or how the next one can if it has finished.
func sayRefused(console *cli.Console, t *api.Task) {
	for _, lack := range hint.ForRefusals(t.RefusedHosts) {
		remedy := lack.Flag
		if lack.Of == hint.HostEntries && !t.Finished() {
			remedy = "`" + hint.AllowCommand(t.ID, t.Spec.AllowHosts, lack.Hosts) + "`"
		}
		console.Say("%s: %s: try %s", cli.Cell(t.ID), lack.Why, cli.Cell(remedy))
	}
}
