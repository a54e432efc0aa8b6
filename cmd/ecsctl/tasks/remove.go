package tasks

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func tasksRemove(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "rm ID...", Short: "Delete finished tasks with their output and files",
		Long: "Delete finished tasks with their output and files, and print their ids. This frees their stored bytes\n" +
			"and their idempotency keys: a request that is repeated afterwards runs again. Their usage stays counted.",
		Example: "  ecsctl tasks rm 01j8zk5m7q\n  ecsctl tasks rm --label job=nightly"}
	find := takesGroups(e, c, ToDelete, "all finished tasks", []string{api.StateFinished})
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ids, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			e.Say("none of your finished tasks has these labels; name those of other owners by their ids")
		}
		var faults []error
		for i, id := range ids {
			removed, err := client.Remove(ctx, id)
			if errors.Is(err, &api.Problem{Code: api.CodeNotAllowed}) {
				err = errors.New("this control node is too old to delete tasks: upgrade it")
			}
			if err != nil {
				faults = append(faults, fmt.Errorf("delete task %s: %w", id, cli.WithListHint(err, cli.ListsTasks)))
				if left := len(ids) - i - 1; left > 0 && !cli.IsRefusal(err) {
					return errors.Join(append(faults, fmt.Errorf("%d more tasks were not deleted", left))...)
				}
				continue
			}
			fmt.Fprintln(e.Stdout, cli.Cell(removed.ID))
			if removed.LeftOnAgent {
				faults = append(faults, fmt.Errorf("task %s is deleted, but the agent with its output is unreachable or too old, and keeps that on its disk until the task's retention ends", id))
			}
		}
		return errors.Join(faults...)
	})
}
