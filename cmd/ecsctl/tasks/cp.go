package tasks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/livecopy"
	"ecs/cmd/ecsctl/internal/results"
	"ecs/proto/api"
)

// Copy is `ecsctl cp` and `ecsctl tasks cp`.
func Copy(e *cli.Env) *cobra.Command {
	var how copying
	c := &cobra.Command{
		Use:   "cp {ID[:PATH] DEST | SRC ID:PATH}",
		Short: "Copy files to or from a running task, or those that a finished task left",
		Long: `Copy a file or directory out of a task or into it. PATH is relative to / in the container.

A file gets the name of the destination, unless that is a directory or ends with /. A
directory goes into the destination; with PATH/. or SRC/. only its content does. Missing
directories are created, and a source that is a link is followed. If DEST is -, a tar is
written to stdout. If SRC is -, a tar from stdin is unpacked into the directory PATH.

A running task must accept commands (run --detach or --exec). As with docker cp, a
directory becomes the destination if that does not exist. The copy has the permissions of the
task's user, or of --user, and files that are copied in belong to that user.

Of a finished task only the paths of run --output can be copied. Without PATH all of them
are, and keep their paths below DEST. A directory goes into DEST even if that is new.

Times, modes, empty directories and links are kept. Files that are copied out belong to you
and have no set-user-ID or set-group-ID bits. Existing files and links with the same names
are replaced. Nothing is written outside of DEST, and a symbolic link that leads out of
the copied files is not created.

The exit status is 1 unless everything has arrived. What can be copied is copied anyway.`,
		Example: `  ecsctl cp ./src box:/src
  ecsctl cp box:/src/report.xml .
  ecsctl run --output /out alpine:3 sh -c 'mkdir /out; date >/out/now'
  ecsctl cp 01j8zk5m7q ./results
  ecsctl cp 01j8zk5m7q:/out/now .
  ecsctl cp 01j8zk5m7q - | tar t`,
		Args: func(c *cobra.Command, args []string) (err error) {
			if len(args) != 2 || args[1] == "" {
				return cli.Usagef("a source and a destination are required (see: %s --help)", c.CommandPath())
			}
			how, err = parseCopy(args[0], args[1])
			return err
		},
	}
	user := c.Flags().StringP("user", "u", "", "in a running task, copy with the permissions of `USER`[:group] (default: the task's user)")
	c.Flags().BoolP("follow-link", "L", false, "accepted as in docker cp, but a source that is a link is always followed")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, _ []string) error {
		id, err := Find(ctx, e.Console, client, how.task)
		if err != nil {
			return err
		}
		box := client.Sandbox(id).As(*user)
		direction := "from"
		task, err := client.Get(ctx, id)
		switch {
		case err != nil:
			err = cli.WithListHint(err, cli.ListsTasks)
		case how.into:
			err = livecopy.Into(ctx, e.Console, box, how.local, how.path)
		case task.Spec.Exec && !task.Finished():
			err = livecopy.From(ctx, e.Console, box, how.path, how.local)
		default:
			err = results.Copy(ctx, e.Console, client, task, how.path, how.local)
		}
		if how.into {
			direction = "into"
		}
		if err != nil {
			return fmt.Errorf("copy %s task %s: %w", direction, id, err)
		}
		return nil
	})
}

// copying is what the arguments of cp ask for.
type copying struct {
	task, path string
	local      string
	into       bool // from local to path
}

// parseCopy decides which of the two arguments is in a task. A task's id may stand without a colon,
// and a local name may have one, so it also looks whether the source exists here.
func parseCopy(src, dest string) (copying, error) {
	_, err := os.Lstat(src)
	here := err == nil || src == "-"
	if task, path, ok := cutTask(dest); ok && (here || strings.HasPrefix(path, "/")) {
		if _, _, both := cutTask(src); both && !here {
			return copying{}, cli.Usagef("files can't be copied between tasks directly: use `ecsctl cp %s - | ecsctl cp - %s`", src, dest)
		}
		if path == "" || src == "" {
			return copying{}, cli.Usagef("want a source and a path in the task, as in: ecsctl cp ./file %s:/tmp", task)
		}
		return copying{task: task, path: path, local: src, into: true}, nil
	}
	task, path, _ := strings.Cut(src, ":")
	if task == "" {
		return copying{}, cli.Usagef("%q: want a task's id, with or without :PATH", src)
	}
	return copying{task: task, path: path, local: dest}, nil
}

// cutTask splits TASK:PATH. A colon after a directory's name or a drive letter belongs to a local path.
func cutTask(arg string) (task, path string, ok bool) {
	task, path, ok = strings.Cut(arg, ":")
	return task, path, ok && task != "" && filepath.VolumeName(arg) == "" && !strings.ContainsAny(task, "/"+string(filepath.Separator))
}
