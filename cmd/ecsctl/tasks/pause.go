package tasks

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task"
	"ecs/proto/api"
)

// Pause is `ecsctl pause`.
func Pause(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "pause TASK...", Short: "Save the files of sandboxes, and end their processes",
		Long: `Save the files of sandboxes (run --idle) in the cluster's object store, and free their CPU
and memory. Unlike with docker pause, all their processes end: memory is not saved.

A paused sandbox keeps its id and its name, and ecsctl resume continues it on any machine.
It expires after 30 days (run --paused-timeout), and its files are deleted then. This
command prints that time. If the files can't be saved, the sandbox keeps running.`,
		Example: "  ecsctl pause box\n  ecsctl pause --label job=nightly"}
	find := takesGroups(e, c, ToUse, "all unfinished tasks", unfinished)
	return withChange(e, c, find, "unfinished task", func(ctx context.Context, client *api.Client, id string) (*api.Task, error) {
		e.Status("saving the files of task " + cli.Cell(id))
		defer e.Status("")
		return client.Sandbox(id).Pause(ctx)
	})
}

// Resume is `ecsctl resume`.
func Resume(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "resume TASK...", Aliases: []string{"unpause"}, Short: "Start paused sandboxes again with their files",
		Long: `Start paused sandboxes again, and wait until they accept commands. Each gets a new container
with its saved files. Its earlier processes have ended, so start any servers in it again.

A sandbox that can't start is paused again and keeps its files. That includes one whose template
has a start command that fails; --ignore-start lets you in to repair it. For a sandbox that
runs already, this command can only make the deadline later.`,
		Example: "  ecsctl resume box\n  ecsctl resume --deadline 8h box"}
	find := takesGroups(e, c, ToUse, "all paused sandboxes", []string{api.StatePaused})
	deadline := deadlineFlag(c, "`DURATION` from the new start until the deadline (default: that of run --total-timeout)")
	ignoreStart := c.Flags().Bool("ignore-start", false, "do not wait for the start command of the sandbox's template, and let the sandbox run if that fails")
	return withChange(e, c, find, "paused sandbox", func(ctx context.Context, client *api.Client, id string) (*api.Task, error) {
		if err := WarnOfLoss(ctx, e, client, id); err != nil {
			return nil, err
		}
		resume := client.Sandbox(id).Resume
		if *ignoreStart {
			resume = client.Sandbox(id).ResumeIgnoringStart
		}
		t, err := resume(ctx, *deadline)
		if ctx.Err() != nil {
			e.Say("task %s may still resume; `ecsctl pause %[1]s` takes that back", cli.Cell(id))
		}
		return t, err
	})
}

// Fork is `ecsctl fork`.
func Fork(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "fork TASK", Short: "Start copies of a sandbox with its present files",
		Long: `Start independent copies of a running or paused sandbox (run --idle), and print their ids.
They get its present files, its settings and its secret variables, but not its processes,
its name or its webhook. The original is not changed. The cluster needs an object store.

The command waits for the copies only if their template has a start command, and a copy in
which that fails is cancelled. If only some copies remain, it prints their ids and exits with 1.`,
		Example: "  ecsctl fork box\n  ecsctl fork --count 20 --deadline 10m box"}
	find := TakesTasks(e, c, ToUse, true)
	count := c.Flags().IntP("count", "n", 1, fmt.Sprintf("start `N` copies, at most %d", api.MaxForks))
	deadline := deadlineFlag(c, "`DURATION` until the deadline of each copy (default: that of run --total-timeout)")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		if *count < 1 || *count > api.MaxForks {
			return cli.Usagef("--count must be from 1 to %d", api.MaxForks)
		}
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		var copies []*api.Sandbox
		if err = WarnOfLoss(ctx, e, client, ids[0]); err == nil {
			e.Status("saving the files of the task")
			copies, err = client.Sandbox(ids[0]).Fork(ctx, api.ForkRequest{Count: *count, DeadlineIn: api.Duration(*deadline)})
			e.Status("")
		}
		for _, box := range copies {
			fmt.Fprintln(e.Stdout, cli.Cell(box.ID()))
		}
		if err != nil {
			return fmt.Errorf("fork task %s: %w", ids[0], cli.WithListHint(err, cli.ListsTasks))
		}
		return nil
	})
}

// deadlineFlag adds the flag --deadline, whose value is 0 only if it was not given.
func deadlineFlag(c *cobra.Command, usage string) *time.Duration {
	in := new(time.Duration)
	c.Flags().Var(cli.Duration(in), "deadline", usage)
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		if c.Flags().Changed("deadline") && (*in < time.Millisecond || *in > task.MaxTimeout) {
			return cli.Usagef("--deadline must be between 1ms and %s", api.Duration(task.MaxTimeout))
		}
		return nil
	}
	return in
}

// WarnOfLoss says so if a sandbox is paused because it has lost its container. It leaves the rollback unreported, so
// that the next call fails, because a script does not read warnings.
func WarnOfLoss(ctx context.Context, e *cli.Env, client *api.Client, id string) error {
	t, err := client.Get(ctx, id)
	if err != nil || t.Paused == nil || t.Paused.Cause != api.PauseLost {
		return err
	}
	saved := cli.When(t.Paused.SavedAt, time.Now())
	e.Say("task %s has lost its container, so its files are those of %s", cli.Cell(t.ID), saved)
	if t.Rollback != nil && t.Rollback.Reason != "" {
		e.Say("the container has ended because: %s", cli.Printable(t.Rollback.Reason))
	}
	return nil
}

// withChange completes a command that pauses or resumes its tasks, and prints how long each stays that way.
// which describes one of the tasks that --label selects.
func withChange(e *cli.Env, c *cobra.Command, find Finder, which string, change changeFunc) *cobra.Command {
	json := cli.JSONFlag(c)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			e.Say("no %s has these labels", which)
		}
		tasks, faults := changeAll(ctx, client, ids, c.Name(), change)
		if *json {
			return errors.Join(append(faults, cli.PrintJSON(e.Stdout, api.TaskList{Tasks: tasks}))...)
		}
		for _, t := range tasks {
			line := t.ID + " " + t.Status()
			if t.Paused != nil {
				line += ", expires " + deadlineText(t.Paused.Expires, time.Now())
			} else if !t.Deadline.IsZero() {
				line += " until " + deadlineText(t.Deadline, time.Now())
			}
			fmt.Fprintln(e.Stdout, cli.Cell(line))
		}
		return errors.Join(faults...)
	})
}
