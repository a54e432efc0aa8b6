package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/extract"
	"ecs/proto/api"
)

// splitOutputs splits the values of --output, PATH or PATH:LOCAL. None of the paths that it returns
// is inside another, as the service requires.
func splitOutputs(flags []string) (paths []string, fetch []fetched, err error) {
	var named []string
	for _, flag := range flags {
		from, to, copies := strings.Cut(flag, ":")
		from = path.Clean(from)
		switch {
		case !path.IsAbs(from) || copies && to == "":
			err = errors.Join(err, fmt.Errorf("--output %s: want PATH or PATH:LOCAL, with an absolute PATH", flag))
			continue
		case to == toStdout && slices.ContainsFunc(fetch, func(f fetched) bool { return f.to == toStdout }):
			err = errors.Join(err, fmt.Errorf("--output %s: only one output can go to stdout; name a directory that has them all", flag))
		case copies:
			fetch = append(fetch, fetched{from: from, to: to, contentOnly: true})
		}
		if !slices.Contains(named, from) {
			named = append(named, from)
		}
	}
	for _, from := range named {
		if slices.ContainsFunc(named, func(p string) bool { return p != from && extract.Within(from, p) }) {
			fetch = append(fetch, fetched{from: from}) // the service won't say whether it exists
		} else {
			paths = append(paths, from)
		}
	}
	return paths, fetch, err
}

// divertStdout sends the program's stdout to stderr if a tar goes to stdout, which it would damage.
func divertStdout(a *app, all []fetched) {
	if i := slices.IndexFunc(all, func(f fetched) bool { return f.to == toStdout }); i >= 0 {
		all[i].stdout, a.stdout = a.stdout, a.stderr
	}
}

// fetch copies the outputs of a task that has ended, also of one that failed, and says what is
// missing and how to get the rest. ended is the result of run so far. If that is a success and an
// output has not arrived, the result is a failure.
func (a *app) fetch(ctx context.Context, client *api.Client, id string, all []fetched, ended error) error {
	var exit *exitError
	if errors.As(ended, &exit) && exit.err != nil || ended != nil && ctx.Err() != nil {
		return ended // it may not have ended, or there was nothing to run
	}
	kept, err := fetchOutputs(ctx, client, id, all)
	if err != nil {
		var said []string // several copies can lack the same files
		for line := range strings.SplitSeq(err.Error(), "\n") {
			if !slices.Contains(said, line) {
				said = append(said, line)
				a.say("%s", printable(line))
			}
		}
	}
	if kept {
		a.say("its files are kept: `ecsctl cp %s DIRECTORY` copies them", id)
	}
	if err != nil && ended == nil {
		return &exitError{status: exitService}
	}
	return ended
}

// fetchOutputs makes the copies. kept reports that the task has files that were not copied, and
// that the user can still get.
func fetchOutputs(ctx context.Context, client *api.Client, id string, all []fetched) (kept bool, err error) {
	task, err := client.Get(ctx, id)
	switch {
	case err != nil:
		return false, fmt.Errorf("copy from task %s: %w", id, err)
	case !task.Finished() && slices.ContainsFunc(all, fetched.copies):
		return false, fmt.Errorf("nothing was copied, because the task has not finished: run `ecsctl cp %s DIRECTORY` after `ecsctl wait %s`", id, id)
	case task.Outputs == nil:
		return false, nil // the program never ran, which the exit status shows, or it still runs
	case task.Outputs.Lost != "":
		return false, fmt.Errorf("its files are lost: %s", task.Outputs.Lost)
	}
	err = notKept(task.Outputs, "/")
	kept = task.Outputs.Entries > 0 && slices.ContainsFunc(task.Spec.Outputs, func(p string) bool {
		return !slices.ContainsFunc(all, func(f fetched) bool { return f.from == p })
	})
	if len(all) == 0 {
		return kept, err
	}
	files, failed := download(ctx, client, task)
	if failed != nil {
		return false, errors.Join(err, fmt.Errorf("copy from task %s: %w", id, failed))
	}
	for _, f := range all {
		failed := files.copy(ctx, f)
		// If the tar is complete, the fault is on this machine.
		kept = kept || failed != nil && err == nil && !errors.Is(failed, extract.ErrLeadsOut) && !errors.Is(failed, fs.ErrNotExist)
		err = errors.Join(err, failed)
	}
	return kept, err
}
