package tasks

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func tasksDeadline(e *cli.Env) *cobra.Command {
	var in time.Duration
	c := &cobra.Command{
		Use:   "deadline ID DURATION",
		Short: "Move the time at which a task is ended or paused",
		Long: `Set a task's deadline to DURATION from now, which may be earlier or later than before.
A task that has not finished by then is stopped, and has the outcome deadline_exceeded.
A sandbox is usually paused instead (see run --on-deadline).

The limit of run --timeout stays as it is, so the deadline can't be moved beyond it.`,
		Example: "  ecsctl tasks deadline box 30m",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 2 {
				return cli.Usagef("a task's id and a duration are required (see: %s --help)", c.CommandPath())
			}
			if err := cli.Duration(&in).Set(args[1]); err != nil {
				return cli.Usagef("%q: %w", args[1], err)
			}
			if in <= 0 {
				return cli.Usagef("the duration must be more than 0; `ecsctl stop` ends a task now")
			}
			return nil
		},
		ValidArgsFunction: CompleteFirst(e),
	}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.Task, error) {
		id, err := Find(ctx, e.Console, client, args[0])
		if err != nil {
			return nil, err
		}
		task, err := client.SetDeadline(ctx, id, in)
		if err != nil {
			return nil, fmt.Errorf("move the deadline of task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
		}
		return task, nil
	}, func(t *api.Task) error {
		return e.Done(fmt.Sprintf("The deadline of task %s is %s.", t.ID, deadlineText(t.Deadline, time.Now())))
	})
}

// deadlineText formats a deadline, with the time that is left. It is empty if there is none.
func deadlineText(deadline, now time.Time) string {
	if deadline.IsZero() {
		return ""
	}
	return deadline.Local().Format("2006-01-02 15:04:05 MST") + " (in " + timeLeft(deadline, now) + ")"
}

// timeLeft formats the time until a deadline. It counts whole days if that is far away.
func timeLeft(deadline, now time.Time) string {
	left := max(deadline.Sub(now), 0)
	if left >= 72*time.Hour {
		return cli.Span(left.Round(time.Hour))
	}
	return left.Round(time.Second).String()
}
