package tasks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/results"
	"ecs/proto/api"
)

// Copy is `ecsctl cp` and `ecsctl tasks cp`.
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
			// The colon of a drive letter does not make DEST a path in a task.
			if _, err := os.Stat(args[0]); err == nil && strings.Contains(args[1][len(filepath.VolumeName(args[1])):], ":") {
				return cli.Usagef("files can't be copied into a task: send them when it starts, with `ecsctl run --file %s:PATH`", args[0])
			}
			if args[0] == "" || args[0][0] == ':' {
				return cli.Usagef("%q: want a task's id, with or without :PATH", args[0])
			}
			return nil
		},
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		ref, from, _ := strings.Cut(args[0], ":")
		id, err := findTask(ctx, client, ref)
		if err != nil {
			return err
		}
		if err := results.Copy(ctx, client, id, from, args[1], e.Stdout); err != nil {
			return fmt.Errorf("copy from task %s: %w", id, err)
		}
		return nil
	})
}
