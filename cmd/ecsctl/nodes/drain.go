package nodes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/ops/drain"
	"ecs/proto/api"
)

var errNoRoom = errors.New("no other node that it may use has capacity for it")

func nodesDrain(e *cli.Env) *cobra.Command {
	var move bool
	c := drainCommand(e, "drain", func(ctx context.Context, client *api.Client, n *api.Node) error {
		if move {
			return moveSandboxes(ctx, e, client, n)
		}
		if n.Sandboxes > 0 {
			fmt.Fprintf(e.Stderr, "%d sandboxes stay on %s until they end; --move moves them to other nodes\n", n.Sandboxes, cli.Cell(n.Name))
		}
		return nil
	})
	c.Short = "Stop placing new tasks on nodes; running tasks continue"
	c.Long = c.Short + ".\n\n" +
		"With --move, their sandboxes continue on other nodes. These keep their ids and files,\n" +
		"but their processes end. A sandbox that cannot be saved, or that fits on no other node, keeps\n" +
		"running where it is, and the exit status is 1. Moves need an object store."
	c.Example += "\n  ecsctl nodes drain --move agent-1"
	c.Flags().BoolVar(&move, "move", false, "move their sandboxes to other nodes, and wait until these are saved")
	return c
}

func nodesUndrain(e *cli.Env) *cobra.Command {
	c := drainCommand(e, "undrain", func(context.Context, *api.Client, *api.Node) error { return nil })
	c.Short = "Allow new tasks on nodes that are drained or set aside"
	return c
}

// drainCommand returns drain or undrain. It changes all nodes before it calls then for each, so that no sandbox
// moves from one of them to another.
func drainCommand(e *cli.Env, verb string, then func(context.Context, *api.Client, *api.Node) error) *cobra.Command {
	c := &cobra.Command{Use: verb + " NODE...", Example: "  ecsctl nodes " + verb + " agent-1 agent-2", Args: cli.AtLeastOne("a node's name or id")}
	json := cli.JSONFlag(c)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, names []string) error {
		nodes := []api.Node{}
		var faults []error
		for i, name := range names {
			n, err := client.Drain(ctx, name, verb == "drain")
			if err == nil {
				nodes = append(nodes, *n)
				continue
			}
			faults = append(faults, fmt.Errorf("%s node %s: %w", verb, name, cli.WithListHint(err, cli.ListsNodes)))
			if left := len(names) - i - 1; left > 0 && !cli.IsRefusal(err) {
				return errors.Join(append(faults, fmt.Errorf("%d more nodes were not asked to %s", left, verb))...)
			}
		}
		for i, n := range nodes {
			if err := then(ctx, client, &nodes[i]); err != nil {
				faults = append(faults, fmt.Errorf("%s node %s: %w", verb, cli.Cell(n.Name), err))
			}
		}
		if *json {
			return errors.Join(append(faults, cli.PrintJSON(e.Stdout, api.NodeList{Nodes: nodes}))...)
		}
		for _, n := range nodes {
			fmt.Fprintf(e.Stdout, "%s %s, %d tasks\n", cli.Cell(n.Name), cli.Cell(Status(n)), n.Attempts)
		}
		return errors.Join(faults...)
	})
}

// moveSandboxes moves those sandboxes of a drained node that have room elsewhere, and updates n.
func moveSandboxes(ctx context.Context, e *cli.Env, client *api.Client, n *api.Node) error {
	now, err := client.Node(ctx, n.ID)
	if err != nil {
		return err
	}
	all, err := drain.Sandboxes(ctx, client, n.ID)
	if err != nil {
		return err
	}
	var fitting []api.Task
	report := func(t *api.Task, err error) {
		if err == nil {
			fmt.Fprintln(e.Stderr, cli.Cell(task.MovedText(t.ID, t.Owner)))
		} else {
			fmt.Fprintln(e.Stderr, cli.Cell(fmt.Sprintf("sandbox %s of %s stays: %v", t.ID, t.Owner, err)))
		}
	}
	for _, t := range all {
		if slices.Contains(now.NoRoomFor, t.ID) {
			report(&t, errNoRoom)
		} else {
			fitting = append(fitting, t)
		}
	}
	drain.Move(ctx, client, fitting, report)
	if now, err = client.Node(ctx, n.ID); err != nil {
		return err
	}
	*n = *now
	if all, err = drain.Sandboxes(ctx, client, n.ID); len(all) > 0 {
		return fmt.Errorf("it takes no new tasks, but %d sandboxes still run on it: remove the causes and repeat the command, or end them with `ecsctl kill`", len(all))
	}
	return err
}
