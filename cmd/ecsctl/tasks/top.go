package tasks

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Top is `ecsctl top`.
func Top(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "top ID",
		Short: "List or end the processes of a running task",
		Long: `List the processes of a task that accepts commands (run --detach or --exec), or end some
with --kill. Both also work if the task has used up its memory or its process ids.

A sandbox keeps its files and keeps running after --kill all. Any other task ends with its program.`,
		Example:           "  ecsctl top box\n  ecsctl top box --kill 42 --signal TERM\n  ecsctl top box --kill all",
		ValidArgsFunction: CompleteFirst(e),
	}
	asJSON := cli.JSONFlag(c)
	kill := c.Flags().StringSlice("kill", nil, "end the process `PID`, the group -PID, or all; separate several by commas")
	signal := c.Flags().StringP("signal", "s", "KILL", "`SIGNAL` that --kill sends")
	var pids []int
	c.Args = func(c *cobra.Command, args []string) (err error) {
		switch {
		case len(args) != 1:
			return cli.Usagef("one task's id is required, and options of ps are not supported (see: ecsctl top --help)")
		case len(*kill) == 0 && (c.Flags().Changed("signal") || c.Flags().Changed("kill")):
			return cli.Usagef("name the processes with --kill PID or --kill all")
		}
		pids, err = processIDs(*kill)
		return err
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		id, err := Find(ctx, e.Console, client, args[0])
		if err != nil {
			return err
		}
		if len(pids) > 0 {
			return signalProcesses(ctx, client.Sandbox(id), pids, *signal)
		}
		all, err := client.Sandbox(id).Processes(ctx)
		if err != nil {
			return fmt.Errorf("list the processes of task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
		}
		if *asJSON {
			return cli.PrintJSON(e.Stdout, api.ProcessList{Processes: all})
		}
		table := cli.NewTable("UID", "PID", "PPID", "PGID", "STAT", "THREADS", "MEMORY", "CMD")
		for _, p := range all {
			table.Add(strconv.Itoa(p.UID), strconv.Itoa(p.PID), strconv.Itoa(p.Parent), strconv.Itoa(p.Group), p.State,
				strconv.Itoa(p.Threads), cli.BytesText(p.MemoryBytes), strings.Join(p.Command, " "))
		}
		return table.Print(e.Stdout)
	})
}

func processIDs(values []string) (pids []int, err error) {
	for _, value := range values {
		pid := api.AllProcesses
		if value != "all" {
			if pid, err = strconv.Atoi(value); err != nil {
				return nil, cli.Usagef("--kill takes the id of a process or the word all, not %q", value)
			}
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// signalProcesses continues after a process that is gone, because ending one often ends others.
func signalProcesses(ctx context.Context, box *api.Sandbox, pids []int, signal string) (failed error) {
	for _, pid := range pids {
		err := box.SignalProcess(ctx, pid, signal)
		if err == nil {
			continue
		}
		failed = errors.Join(failed, fmt.Errorf("signal a process of task %s: %w", box.ID(), cli.WithListHint(err, "`ecsctl top "+box.ID()+"` lists them")))
		if !errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			break
		}
	}
	return failed
}
