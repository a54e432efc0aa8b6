package tasks

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/output"
	"ecs/proto/api"
)

func tasksLogs(e *cli.Env) *cobra.Command {
	var follow bool
	var only string
	var lines int
	c := &cobra.Command{Use: "logs ID", Short: "Print a task's output: its stdout on stdout, its stderr on stderr",
		Long: "Print a task's output: its stdout on stdout, its stderr on stderr. If a part of it was not kept or\n" +
			"can't be reached, the command prints the rest, says what is missing, and exits with 1.",
		Example: "  ecsctl tasks logs --follow 01j8zk5m7q"}
	find := TakesTasks(e, c, true)
	c.Flags().BoolVarP(&follow, "follow", "f", false, "follow the output until the task has finished")
	c.Flags().StringVar(&only, "stream", "", "only `STREAM`: stdout or stderr")
	c.Flags().IntVarP(&lines, "tail", "n", output.AllLines, "only the last `N` lines of each stream; -1: all")
	c.RunE = func(c *cobra.Command, args []string) error {
		if only != "" && only != api.Stdout && only != api.Stderr {
			return cli.Usagef("--stream %q: want %s or %s", only, api.Stdout, api.Stderr)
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
		p := output.NewPrinter(e, client)
		if only != "" {
			p.To = map[string]io.Writer{only: p.To[only]}
		}
		if !follow {
			p.Timeout = output.LogsTimeout
		}
		if err := output.PrintLogs(c.Context(), &p, ids[0], lines, follow); err != nil {
			return fmt.Errorf("output of task %s: %w", ids[0], cli.WithListHint(err, cli.ListsTasks))
		}
		if p.Incomplete {
			return cli.Exit(cli.ExitFailed, nil)
		}
		return nil
	}
	return c
}
