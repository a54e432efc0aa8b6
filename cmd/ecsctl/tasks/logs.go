package tasks

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

func Logs(e *cli.Env) *cobra.Command {
	output := tasksLogs(e)
	c := &cobra.Command{Use: "logs ID | --cid ID", Short: "Print a task's output, or what the nodes' logs have about a request",
		Long: "Print the output of a task, as `ecsctl tasks logs` does.\n\n" +
			"With --cid, collect the recent log lines of all nodes about one request. It is identified by its\n" +
			"correlation id: the X-Correlation-ID of its answer, or the cid of its task. Nodes keep the last few\n" +
			"MiB of their logs.",
		ValidArgsFunction: output.ValidArgsFunction, Example: "  ecsctl logs 01j8zk5m7q\n  ecsctl logs --cid 25447a56b550560e7367a86459625e03"}
	c.Flags().AddFlagSet(output.Flags())
	cid := c.Flags().String("cid", "", "correlation `id` of a request, in the place of a task's")
	limit := c.Flags().Int("limit", api.DefaultLogLines, "with --cid: print at most the newest `N` lines")
	asText := cli.JSONFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if *cid == "" {
			if err := output.Args(c, args); err != nil {
				return err
			}
			return output.RunE(c, args)
		}
		if err := cli.NoArgs(c, args); err != nil {
			return err
		}
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		list, err := client.Logs(c.Context(), *cid, *limit)
		if err != nil {
			return fmt.Errorf("collect the log lines of %s: %w", *cid, err)
		}
		if *asText {
			return cli.PrintJSON(e.Stdout, list)
		}
		for _, line := range list.Lines {
			fmt.Fprintln(e.Stdout, logText(line))
		}
		sayOfLogs(e, list)
		return nil
	}
	return c
}

// sayOfLogs reports what may be missing.
func sayOfLogs(e *cli.Env, list *api.LogList) {
	for _, n := range list.Silent {
		e.Say("%s %s did not answer: %s", cli.Cell(n.Role), cli.Cell(n.Node), cli.Cell(n.Detail))
	}
	switch {
	case list.Truncated:
		e.Say("older lines were left out; --limit can be up to %d", api.MaxLogLines)
	case len(list.Lines) == 0:
		e.Say("none of %d nodes has log lines of this request for you: it is too old, or belongs to another key", list.Asked)
	}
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
