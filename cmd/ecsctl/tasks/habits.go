package tasks

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
)

// Stop is `ecsctl stop`: like `ecsctl tasks cancel`, but it waits, as docker stop does.
func Stop(e *cli.Env) *cobra.Command {
	c := stopCommand(e, true)
	c.Use, c.Short, c.Example = "stop ID...", "Stop tasks, and wait until they have ended", "  ecsctl stop 01j8zk5m7q\n  ecsctl stop --label job=nightly"
	return c
}

// Inspect is `ecsctl inspect`, which is `ecsctl tasks show --json` under Docker's name.
func Inspect(e *cli.Env) *cobra.Command {
	c := tasksShow(e)
	c.Use, c.Short = "inspect ID...", "Print all that is known of a task, as JSON"
	c.Example = "  ecsctl inspect 01j8zk5m7q\n  ecsctl inspect --format '{{.ExitCode}}' 01j8zk5m7q"
	_ = c.Flags().Set("json", "true") // the flag exists
	return c
}

// Exec is a hidden command that tells users of docker exec what to use instead.
func Exec(*cli.Env) *cobra.Command {
	return &cobra.Command{Use: "exec", Hidden: true, DisableFlagParsing: true, RunE: func(*cobra.Command, []string) error {
		return cli.Usagef("a running container can't be entered: attach to its program with `ecsctl attach ID`, or start a shell with `ecsctl run -it IMAGE sh`")
	}}
}

// Wait prints exit codes as `docker wait` does.
func Wait(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "wait ID...", Short: "Wait until tasks have finished, and print their exit codes",
		Long: "Wait until tasks have finished, and print the exit code of each on a line. A task whose program did\n" +
			"not exit by itself has its outcome there, such as timed_out. With --label the lines are in the order\n" +
			"in which the tasks were submitted; tasks that are submitted later do not count.",
		Example: "  ecsctl wait 01j8zk5m7q\n  ecsctl wait --label job=nightly"}
	find := takesGroups(e, c, "all tasks", nil)
	c.RunE = func(c *cobra.Command, args []string) error {
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		ids, err := find(c.Context(), client, args)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			return cli.UnknownName(errors.New("no task has these labels"), cli.ListsTasks)
		}
		if len(args) == 0 {
			slices.Reverse(ids)
		}
		for _, id := range ids {
			t, err := client.Wait(c.Context(), id)
			if err != nil {
				return fmt.Errorf("wait for task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
			}
			how := t.Outcome
			if t.ExitCode != nil {
				how = strconv.Itoa(*t.ExitCode)
			}
			fmt.Fprintln(e.Stdout, cli.Cell(cmp.Or(how, t.State)))
		}
		return nil
	}
	return c
}
