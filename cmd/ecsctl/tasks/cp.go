package tasks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/results"
	"ecs/proto/api"
)

func Copy(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "cp ID[:PATH] DEST",
		Short: "Copy the files that a finished task left",
		Long: `Copy the outputs of a finished task into the directory DEST, which is created if it
does not exist. The files keep their paths below DEST. With PATH only that file or
directory is copied, under its last name; with PATH/. a directory's content is. A file
gets the name DEST unless that is a directory or ends with /. A PATH that is a link is
followed. If DEST is -, a tar is written to stdout.

Times, modes, empty directories and links are kept. The files belong to you and have no
set-user-ID or set-group-ID bits. Existing files and links with the same names
are replaced. Nothing is written outside of DEST, and a symbolic link that leads out of
the copied files is not created.

The exit status is 1 unless everything has arrived. What can be copied is copied anyway.`,
		Example: `  ecsctl run --output /out alpine:3 sh -c 'mkdir /out; date >/out/now'
  ecsctl cp 01j8zk5m7q ./results
  ecsctl cp 01j8zk5m7q:/out/now .
  ecsctl cp 01j8zk5m7q - | tar t`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 2 || args[1] == "" {
				return cli.Usagef("a task's id and a destination are required (see: %s --help)", c.CommandPath())
			}
			return nil
		},
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		if _, err := os.Stat(args[0]); err == nil && strings.Contains(args[1], ":") {
			return cli.Usagef("files can't be copied into a task: send them when it starts, with `ecsctl run --file %s:PATH`", args[0])
		}
		id, from, _ := strings.Cut(args[0], ":")
		if id == "" {
			return cli.Usagef("%q: want a task's id, with or without :PATH", args[0])
		}
		client, err := e.Target.Client()
		if err != nil {
			return err
		}
		defer client.Close()
		if id, err = findTask(c.Context(), client, id); err != nil {
			return err
		}
		f := results.Copy{From: path.Clean("/" + from), To: args[1], ContentOnly: strings.HasSuffix(from, "/."), Stdout: e.Stdout}
		if err := copyFrom(c.Context(), client, id, f); err != nil {
			return fmt.Errorf("copy from task %s: %w", id, err)
		}
		return nil
	}
	return c
}

func copyFrom(ctx context.Context, client *api.Client, id string, f results.Copy) error {
	task, err := client.Get(ctx, id)
	switch {
	case err != nil:
		return cli.WithListHint(err, cli.ListsTasks)
	case len(task.Spec.Outputs) == 0:
		return errors.New("it requested no outputs; name the paths to keep when you submit it (run --output)")
	case !task.Finished():
		return fmt.Errorf("it is %s; its files are available once it has finished", task.State)
	}
	files, err := results.Download(ctx, client, task)
	if err != nil {
		return err
	}
	return files.Copy(ctx, f)
}
