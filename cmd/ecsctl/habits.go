package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
)

// dockerCommands are the commands that users of docker type. Most are those of `ecsctl
// tasks` under another name.
func (a *app) dockerCommands() []*cobra.Command {
	stop, cp, inspect := a.stopCommand(true), a.tasksCopy(), a.tasksShow()
	stop.Use, stop.Short = "stop ID...", "Stop tasks, and wait until they have ended"
	inspect.Use, inspect.Short = "inspect ID...", "Print all that is known of a task, as JSON"
	_ = inspect.Flags().Set("json", "true") // the flag exists
	exec := &cobra.Command{Use: "exec", Hidden: true, DisableFlagParsing: true, RunE: func(*cobra.Command, []string) error {
		return usage("a running container can't be entered: attach to its program with `ecsctl attach ID`, or start a shell with `ecsctl run -it IMAGE sh`")
	}}
	return []*cobra.Command{a.psCommand(), stop, a.killCommand(), cp, inspect, a.waitCommand(), exec}
}

// waitCommand prints exit codes as `docker wait` does.
func (a *app) waitCommand() *cobra.Command {
	c := &cobra.Command{Use: "wait ID...", Short: "Wait until tasks have finished, and print their exit codes",
		Long: "Wait until tasks have finished, and print the exit code of each on a line. A task whose program did\n" +
			"not exit by itself has its outcome there, such as timed_out. With --label the lines are in the order\n" +
			"in which the tasks were submitted; tasks that are submitted later do not count."}
	find := a.takesGroups(c, "all tasks", nil)
	c.RunE = func(c *cobra.Command, args []string) error {
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		ids, err := find(c.Context(), client, args)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			return &unknown{errors.New("no task has these labels"), listsTasks}
		}
		if len(args) == 0 {
			slices.Reverse(ids)
		}
		for _, id := range ids {
			t, err := client.Wait(c.Context(), id)
			if err != nil {
				return fmt.Errorf("wait for task %s: %w", id, named(err, listsTasks))
			}
			how := t.Outcome
			if t.ExitCode != nil {
				how = strconv.Itoa(*t.ExitCode)
			}
			fmt.Fprintln(a.stdout, cell(cmp.Or(how, t.State)))
		}
		return nil
	}
	return c
}
