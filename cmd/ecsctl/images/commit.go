package images

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/tasks"
	"ecs/proto/api"
)

// Commit is `ecsctl commit`.
func Commit(e *cli.Env) *cobra.Command {
	var name string
	c := &cobra.Command{Use: "commit TASK NAME", Short: "Save the files of a running task as a stored image",
		Long: `Save the files of a running task as a stored image, and print the name under which it runs:
ecs.internal/NAME:TAG. This needs no Docker on your machine. The task must accept commands
(run --idle or --exec). It is frozen for a moment, or for longer if it is writing files.
A paused sandbox can be committed too, and stays paused.

The image gets the task's user, working directory and variables, but not its secret
variables. A secret that the task has written to a file is saved with that file.`,
		Example: `  ecsctl run -d --idle --name box --network egress python:3.13
  ecsctl exec box pip install requests
  ecsctl commit box crawler`,
		ValidArgsFunction: tasks.CompleteFirst(e),
		Args: func(_ *cobra.Command, args []string) (err error) {
			if len(args) != 2 {
				return cli.Usagef("want two arguments, a task's id or name and a name for the image (see: ecsctl commit --help)")
			}
			name, err = cli.StoredName(args[1])
			return err
		}}
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (*api.StoredImage, error) {
		id, err := tasks.Find(ctx, e.Console, client, args[0])
		if err == nil {
			err = tasks.WarnOfLoss(ctx, e, client, id)
		}
		if err != nil {
			return nil, err
		}
		e.Status("saving the files of the task")
		defer e.Status("")
		stored, err := client.Sandbox(id).Commit(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("commit task %s: %w", id, cli.WithListHint(err, cli.ListsTasks))
		}
		return stored, nil
	}, printName(e))
}
