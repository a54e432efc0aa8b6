package tasks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ecs/cmd/ecsctl/internal/output"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func tasksLogs(e *cli.Env) *cobra.Command {
	var o output.LogsOptions
	c := &cobra.Command{Use: "logs ID", Short: "Print a task's output: its stdout on stdout, its stderr on stderr",
		Long: "Print a task's output: its stdout on stdout, its stderr on stderr. If a part of it was not kept or\n" +
			"can't be reached, the command prints the rest, says what is missing, and exits with 1.\n\n" +
			"With --follow, a retried task's stdout is handled as by ecsctl run.",
		Example: "  ecsctl tasks logs --follow 01j8zk5m7q\n  ecsctl tasks logs --attempt 1 01j8zk5m7q"}
	find := TakesTasks(e, c, ForResult, true)
	c.Flags().BoolVarP(&o.Follow, "follow", "f", false, "follow the output until the task has finished")
	c.Flags().StringVar(&o.Stream, "stream", "", "only `STREAM`: stdout or stderr")
	c.Flags().IntVarP(&o.Lines, "tail", "n", output.AllLines, "only the last `N` lines of each stream; -1: all")
	c.Flags().IntVar(&o.Attempt, "attempt", 0, "the output of attempt `N`, counted from 1, instead of the last attempt")
	c.Flags().BoolVar(&o.Earlier, "all-attempts", false, output.AllAttemptsUsage)
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		switch {
		case o.Stream != "" && o.Stream != api.Stdout && o.Stream != api.Stderr:
			return cli.Usagef("--stream %q: want %s or %s", o.Stream, api.Stdout, api.Stderr)
		case c.Flags().Changed("attempt") && o.Attempt < 1:
			return cli.Usagef("--attempt %d: attempts are counted from 1, and `ecsctl tasks show` lists them", o.Attempt)
		case o.Attempt > 0 && o.Follow:
			return cli.Usagef("--follow continues with later attempts, so it can't be used with --attempt")
		case o.Attempt > 0 && o.Earlier:
			return cli.Usagef("use either --attempt or --all-attempts")
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if o.Follow {
			sayIfPaused(ctx, e.Console, client, ids[0])
		}
		p := output.NewPrinter(e.Console, client, o.Earlier)
		if err := p.Logs(ctx, ids[0], o); err != nil {
			return fmt.Errorf("output of task %s: %w", ids[0], cli.WithListHint(err, cli.ListsTasks))
		}
		if p.Incomplete() {
			return cli.Exit(cli.ExitFailed, nil)
		}
		return nil
	})
}

// Logs is `ecsctl logs`: `ecsctl tasks logs`, or with --cid the log lines of the nodes about a request.
func Logs(e *cli.Env) *cobra.Command {
	ofTask := tasksLogs(e)
	c := &cobra.Command{Use: "logs ID | --cid ID", Short: "Print a task's output, or what the nodes' logs have about a request",
		Long: "Print the output of a task, as `ecsctl tasks logs` does.\n\n" +
			"With --cid, collect the recent log lines of all nodes about one request. It is identified by its\n" +
			"correlation id: the X-Correlation-ID of its response, or the cid of its task. Nodes keep the last few\n" +
			"MiB of their logs.",
		ValidArgsFunction: ofTask.ValidArgsFunction, Example: "  ecsctl logs 01j8zk5m7q\n  ecsctl logs --cid 25447a56b550560e7367a86459625e03"}
	c.Flags().AddFlagSet(ofTask.Flags())
	cid := c.Flags().String("cid", "", "correlation `id` of a request, instead of a task's id")
	limit := c.Flags().Int("limit", api.DefaultLogLines, "with --cid: print at most the newest `N` lines")
	cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.LogList, error) {
		list, err := client.Logs(ctx, *cid, *limit)
		if err != nil {
			return nil, fmt.Errorf("collect the log lines of %s: %w", *cid, err)
		}
		return list, nil
	}, func(list *api.LogList) error { return printNodeLogs(e.Console, list) })
	ofNodes := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		check, run := cli.NoArgs, ofNodes
		if *cid == "" {
			check, run = ofTask.Args, ofTask.RunE
		}
		if err := cmp.Or(check(c, args), ofTask.PreRunE(c, args)); err != nil {
			return err
		}
		return run(c, args)
	}
	return c
}

// printNodeLogs prints the lines, and says which ones may be missing.
func printNodeLogs(console *cli.Console, list *api.LogList) error {
	for _, line := range list.Lines {
		fmt.Fprintln(console.Stdout, logText(line))
	}
	for _, n := range list.Silent {
		console.Say("%s %s did not respond: %s", cli.Cell(n.Role), cli.Cell(n.Node), cli.Cell(n.Detail))
	}
	switch {
	case list.Truncated:
		console.Say("older lines were left out; --limit can be up to %d", api.MaxLogLines)
	case len(list.Lines) == 0:
		console.Say("none of %d nodes has log lines of this request for you: it is too old, or belongs to another key", list.Asked)
	}
	return nil
}

// logText returns a log line for people: time, level, node, message, and the other
// members with their names.
func logText(line json.RawMessage) string {
	var members map[string]json.RawMessage
	if json.Unmarshal(line, &members) != nil {
		return cli.Cell(string(line))
	}
	text := func(name string) string {
		raw := members[name]
		delete(members, name)
		var s string
		if json.Unmarshal(raw, &s) != nil {
			return string(raw)
		}
		return s
	}
	at := text("time")
	if t, err := time.Parse(time.RFC3339Nano, at); err == nil {
		at = t.UTC().Format("15:04:05.000000")
	}
	parts := []string{at, fmt.Sprintf("%-5s", cli.Cell(text("level"))), cli.Cell(cli.Shorten(text("node"), 16)), cli.Cell(text("msg"))}
	delete(members, "cid")
	for _, name := range slices.Sorted(maps.Keys(members)) {
		parts = append(parts, cli.Cell(name)+"="+cli.Cell(text(name)))
	}
	return strings.Join(parts, "  ")
}
