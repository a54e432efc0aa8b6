package run

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/extract"
	"ecs/cmd/ecsctl/results"
	"ecs/proto/api"
)

// splitOutputs splits the values of --output, PATH or PATH:LOCAL. None of the paths that it returns
// is inside another, as the service requires.
func splitOutputs(flags []string) (paths []string, fetch []results.Copy, err error) {
	var named []string
	for _, flag := range flags {
		from, to, copies := strings.Cut(flag, ":")
		from = path.Clean(from)
		switch {
		case !path.IsAbs(from) || copies && to == "":
			err = errors.Join(err, fmt.Errorf("--output %s: want PATH or PATH:LOCAL, with an absolute PATH", flag))
			continue
		case to == results.ToStdout && slices.ContainsFunc(fetch, func(f results.Copy) bool { return f.To == results.ToStdout }):
			err = errors.Join(err, fmt.Errorf("--output %s: only one output can go to stdout; name a directory that has them all", flag))
		case copies:
			fetch = append(fetch, results.Copy{From: from, To: to, ContentOnly: true})
		}
		if !slices.Contains(named, from) {
			named = append(named, from)
		}
	}
	for _, from := range named {
		if slices.ContainsFunc(named, func(p string) bool { return p != from && extract.Within(from, p) }) {
			fetch = append(fetch, results.Copy{From: from}) // the service won't say whether it exists
		} else {
			paths = append(paths, from)
		}
	}
	return paths, fetch, err
}

// divertStdout sends the program's stdout to stderr if a tar goes to stdout, which it would damage.
func divertStdout(e *cli.Env, all []results.Copy) {
	if i := slices.IndexFunc(all, func(f results.Copy) bool { return f.To == results.ToStdout }); i >= 0 {
		all[i].Stdout, e.Stdout = e.Stdout, e.Stderr
	}
}

// fetch copies the outputs of a task that has ended, also of one that failed, and says what is
// missing and how to get the rest. ended is the result of run so far. If that is a success and an
// output has not arrived, the result is a failure.
func fetch(ctx context.Context, e *cli.Env, client *api.Client, id string, all []results.Copy, ended error) error {
	var exit *cli.ExitError
	if errors.As(ended, &exit) && exit.Err != nil || ended != nil && ctx.Err() != nil {
		return ended // it may not have ended, or there was nothing to run
	}
	kept, err := fetchOutputs(ctx, client, id, all)
	if err != nil {
		var said []string // several copies can lack the same files
		for line := range strings.SplitSeq(err.Error(), "\n") {
			if !slices.Contains(said, line) {
				said = append(said, line)
				e.Say("%s", cli.Printable(line))
			}
		}
	}
	if kept {
		e.Say("its files are kept: `ecsctl cp %s DIRECTORY` copies them", id)
	}
	if err != nil && ended == nil {
		return cli.Exit(cli.ExitService, nil)
	}
	return ended
}

// fetchOutputs makes the copies. kept reports that the task has files that were not copied, and
// that the user can still get.
func fetchOutputs(ctx context.Context, client *api.Client, id string, all []results.Copy) (kept bool, err error) {
	task, err := client.Get(ctx, id)
	switch {
	case err != nil:
		return false, fmt.Errorf("copy from task %s: %w", id, err)
	case !task.Finished() && slices.ContainsFunc(all, results.Copy.Copies):
		return false, fmt.Errorf("nothing was copied, because the task has not finished: run `ecsctl cp %s DIRECTORY` after `ecsctl wait %s`", id, id)
	case task.Outputs == nil:
		return false, nil // the program never ran, which the exit status shows, or it still runs
	case task.Outputs.Lost != "":
		return false, fmt.Errorf("its files are lost: %s", task.Outputs.Lost)
	}
	err = results.NotKept(task.Outputs, "/")
	kept = task.Outputs.Entries > 0 && slices.ContainsFunc(task.Spec.Outputs, func(p string) bool {
		return !slices.ContainsFunc(all, func(f results.Copy) bool { return f.From == p })
	})
	if len(all) == 0 {
		return kept, err
	}
	files, failed := results.Download(ctx, client, task)
	if failed != nil {
		return false, errors.Join(err, fmt.Errorf("copy from task %s: %w", id, failed))
	}
	for _, f := range all {
		failed := files.Copy(ctx, f)
		// If the tar is complete, the fault is on this machine.
		kept = kept || failed != nil && err == nil && !errors.Is(failed, extract.ErrLeadsOut) && !errors.Is(failed, fs.ErrNotExist)
		err = errors.Join(err, failed)
	}
	return kept, err
}
