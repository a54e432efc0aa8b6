package tasks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// stopCommand stops tasks, and with wait it waits until they have ended, as docker stop does.
func stopCommand(e *cli.Env, wait bool) *cobra.Command {
	c := &cobra.Command{Use: "cancel ID...", Short: "Stop tasks",
		Long: "Stop tasks: each program gets its stop signal, and is killed if it still runs when its grace\n" +
			"period is over (run --stop-timeout). A paused sandbox ends at once, and its saved files are deleted.",
		Example: "  ecsctl tasks cancel 01j8zk5m7q"}
	grace := new(time.Duration)
	flags := c.Flags()
	flags.VarP(cli.Duration(grace), "time", "t", "`DURATION` that the programs have after their stop signal (default: their own)")
	return withStop(e, c, wait, func(ctx context.Context, client *api.Client, id string) (*api.Task, error) {
		if flags.Changed("time") {
			return client.Stop(ctx, id, *grace)
		}
		return client.Cancel(ctx, id)
	})
}

// Stop is `ecsctl stop`: like `ecsctl tasks cancel`, but it waits, as docker stop does.
func Stop(e *cli.Env) *cobra.Command {
	c := stopCommand(e, true)
	c.Use, c.Short, c.Example = "stop ID...", "Stop tasks, and wait until they have ended", "  ecsctl stop 01j8zk5m7q\n  ecsctl stop --label job=nightly"
	return c
}

// Kill is `ecsctl kill`.
func Kill(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "kill ID...", Short: "Stop tasks at once, without a stop signal", Example: "  ecsctl kill 01j8zk5m7q"}
	return withStop(e, c, true, func(ctx context.Context, client *api.Client, id string) (*api.Task, error) {
		return client.Stop(ctx, id, 0)
	})
}

// withStop completes a command that calls stop for each of its tasks.
func withStop(e *cli.Env, c *cobra.Command, wait bool, stop changeFunc) *cobra.Command {
	json, find := cli.JSONFlag(c), takesGroups(e, c, ToUse, "all unfinished tasks", unfinished)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			e.Say("no unfinished task has these labels")
		}
		tasks, faults := changeAll(ctx, client, ids, "stop", stop)
		if wait {
			await := client.WaitWithoutOutput
			if *json { // which has the output
				await = client.Wait
			}
			faults = append(faults, awaitAll(ctx, await, tasks)...)
		}
		if *json {
			return errors.Join(append(faults, cli.PrintJSON(e.Stdout, api.TaskList{Tasks: tasks}))...)
		}
		for _, t := range tasks {
			word := "stopping"
			if t.Finished() {
				word = t.Outcome
			}
			fmt.Fprintln(e.Stdout, cli.Cell(t.ID), cli.Cell(word))
		}
		return errors.Join(faults...)
	})
}

// changeFunc asks one task to stop, pause or resume.
type changeFunc func(ctx context.Context, client *api.Client, id string) (*api.Task, error)

// changeAll calls change for all tasks. It goes on after a refusal, but gives up if the cluster fails.
func changeAll(ctx context.Context, client *api.Client, ids []string, verb string, change changeFunc) (tasks []api.Task, faults []error) {
	tasks = []api.Task{}
	for i, id := range ids {
		task, err := change(ctx, client, id)
		if err == nil {
			tasks = append(tasks, *task)
			continue
		}
		faults = append(faults, fmt.Errorf("%s task %s: %w", verb, id, cli.WithListHint(err, cli.ListsTasks)))
		if left := len(ids) - i - 1; left > 0 && !cli.IsRefusal(err) {
			return tasks, append(faults, fmt.Errorf("%d more tasks were not asked to %s", left, verb))
		}
	}
	return tasks, faults
}

// awaitAll replaces each task with the finished one.
func awaitAll(ctx context.Context, await func(context.Context, string) (*api.Task, error), tasks []api.Task) (faults []error) {
	for i := range tasks {
		if tasks[i].Finished() {
			continue
		}
		task, err := await(ctx, tasks[i].ID)
		if err == nil {
			tasks[i] = *task
			continue
		}
		faults = append(faults, fmt.Errorf("wait for the end of task %s: %w", tasks[i].ID, err))
		if !cli.IsRefusal(err) {
			break
		}
	}
	return faults
}

// Wait is `ecsctl wait`, which prints exit codes as `docker wait` does.
func Wait(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "wait ID...", Short: "Wait until tasks have finished, and print their exit codes",
		Long: "Wait until tasks have finished, and print the exit code of each on a line. A task whose program did\n" +
			"not exit by itself shows its outcome instead, such as timed_out. With --label the lines are in the order\n" +
			"in which the tasks were submitted. Tasks submitted after the command has started are ignored.\n" +
			"A sandbox that is paused without anybody's request, as by default at its deadline, shows paused. For other\n" +
			"paused sandboxes, the wait continues.",
		Example: "  ecsctl wait 01j8zk5m7q\n  ecsctl wait --label job=nightly"}
	find := takesGroups(e, c, ForResult, "all tasks", nil)
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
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
			lease := sayIfPaused(ctx, e.Console, client, id)
			outage := cli.Outage{Work: "the task", Lasts: lease, Say: e.Say}
			endWatch := client.WatchStart(ctx, id)
			t, err := client.WaitWithoutOutput(ctx, id)
			for err != nil && outage.Outlast(ctx, err) {
				t, err = client.WaitWithoutOutput(ctx, id)
			}
			endWatch()
			if errors.Is(err, &api.Problem{Code: api.CodePaused}) {
				sayPaused(e.Console, t)
			} else if err != nil {
				return fmt.Errorf("wait for task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
			}
			fmt.Fprintln(e.Stdout, cli.Cell(cmp.Or(codeText(t.ExitCode), t.Outcome, t.Status())))
			sayRefused(e.Console, t)
		}
		return nil
	})
}
