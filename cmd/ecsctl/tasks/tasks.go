// Package tasks is the commands for tasks that exist already: `ecsctl tasks`, and the same commands
// under Docker's names, such as ps, logs, stop and cp.
package tasks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

func Command(e *cli.Env) *cobra.Command {
	return cli.Group("tasks", "List, show and cancel tasks, and get their output",
		tasksList(e), tasksShow(e), tasksLogs(e), Copy(e), tasksCancel(e))
}

// nameNodes replaces the ids of nodes with their names. Unknown nodes keep their id.
func nameNodes(ctx context.Context, client *api.Client, tasks []api.Task) {
	nodes, err := client.Nodes(ctx)
	if err != nil {
		return // the ids are good enough
	}
	names := make(map[string]string, len(nodes))
	for _, n := range nodes {
		names[n.ID] = n.Name
	}
	for i := range tasks {
		tasks[i].Node = cmp.Or(names[tasks[i].Node], tasks[i].Node)
		for j := range tasks[i].Attempts {
			at := &tasks[i].Attempts[j]
			at.Node = cmp.Or(names[at.Node], at.Node)
		}
	}
}

// taskTable lists tasks. The column of names is left out if no task has one.
func taskTable(tasks []api.Task, now time.Time) *cli.Table {
	t := cli.NewTable("ID", "STATE", "OUTCOME", "EXIT", "AGE", "RUN", "NODE", "ZONE", "IMAGE", "COMMAND")
	named := slices.ContainsFunc(tasks, func(k api.Task) bool { return k.Spec.Labels[NameLabel] != "" })
	if named {
		t.Header = slices.Insert(t.Header, 1, "NAME")
	}
	for _, k := range tasks {
		run := ""
		if k.Times != nil && k.Times.Run != nil && k.Finished() {
			run = millis(*k.Times.Run)
		}
		row := []string{k.ID, k.State, k.Outcome, exitText(&k), cli.Age(k.SubmittedAt, now), run, k.Node, k.Zone, k.Spec.Image,
			cli.Shorten(strings.Join(k.Spec.Command, " "), 40)}
		if named {
			row = slices.Insert(row, 1, k.Spec.Labels[NameLabel])
		}
		t.Add(row...)
	}
	return t
}

// millis formats milliseconds for people.
func millis(ms float64) string {
	if ms < 1000 {
		return strconv.FormatFloat(ms, 'f', 1, 64) + "ms"
	}
	return cli.Span(time.Duration(ms * float64(time.Millisecond)))
}

func tasksShow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "show ID...", Short: "Show a task: its result, why it waits, and the durations of its steps", Example: "  ecsctl tasks show 01j8zk5m7q"}
	json, find := cli.JSONFlag(c), TakesTasks(e, c, false)
	formatText := c.Flags().StringP("format", "f", "", formatUsage)
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		var format *taskFormat
		if *formatText != "" {
			if format, err = parseFormat(*formatText, true); err != nil {
				return err
			}
		}
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		ids, err := find(c.Context(), client, args)
		if err != nil {
			return err
		}
		for i, id := range ids {
			task, err := client.Get(c.Context(), id)
			if err != nil {
				return fmt.Errorf("show task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
			}
			shown := []api.Task{*task}
			switch {
			case format != nil:
				err = format.print(e.Stdout, shown)
			case *json:
				err = cli.PrintJSON(e.Stdout, task)
			default:
				if i > 0 {
					fmt.Fprintln(e.Stdout)
				}
				nameNodes(c.Context(), client, shown)
				err = showTask(e.Stdout, &shown[0], time.Now())
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
	return c
}
