package results

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/extract"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

// Outputs are the files that `ecsctl run` asks its task to keep.
type Outputs struct {
	// Paths are for the task's request. None of them is inside another, as the cluster requires.
	Paths    []string
	requests []request
}

// ParseOutputs parses the values of --output, which are PATH or PATH:LOCAL. PATH ends at the first
// colon, so LOCAL may begin with a drive letter. The result is never nil.
func ParseOutputs(flags []string) (o *Outputs, err error) {
	o = new(Outputs)
	var named []string
	for _, flag := range flags {
		from, to, copies := strings.Cut(flag, ":")
		from = path.Clean(from)
		switch {
		case !path.IsAbs(from) || copies && to == "":
			err = errors.Join(err, fmt.Errorf("--output %s: want PATH or PATH:LOCAL, with an absolute PATH", flag))
			continue
		case to == toStdout && slices.ContainsFunc(o.requests, request.wantsStdout):
			err = errors.Join(err, fmt.Errorf("--output %s: only one output can go to stdout; name a directory that has them all", flag))
		case copies:
			o.requests = append(o.requests, request{from: from, to: to, contentOnly: true})
		}
		if !slices.Contains(named, from) {
			named = append(named, from)
		}
	}
	for _, from := range named {
		if slices.ContainsFunc(named, func(p string) bool { return p != from && extract.Within(from, p) }) {
			o.requests = append(o.requests, request{from: from}) // it is inside another path, so the cluster won't report it missing
		} else {
			o.Paths = append(o.Paths, from)
		}
	}
	return o, err
}

// Copies reports whether any output is to be copied to this machine.
func (o *Outputs) Copies() bool { return slices.ContainsFunc(o.requests, request.copies) }

// WantsStdout reports whether a tar is to go to stdout.
func (o *Outputs) WantsStdout() bool { return slices.ContainsFunc(o.requests, request.wantsStdout) }

// TakeStdout reserves stdout if a tar is to go there. The program's own stdout, which would damage
// the tar, then goes to stderr.
func (o *Outputs) TakeStdout(console *cli.Console) {
	if i := slices.IndexFunc(o.requests, request.wantsStdout); i >= 0 {
		o.requests[i].stdout, console.Stdout = console.Stdout, console.Stderr
	}
}

// Fetch copies the outputs of a task that has ended, even if it failed, and says what is missing and how to get the rest. The last argument
// is the result of `ecsctl run` so far. Fetch returns it, but turns a success into a failure if an output has not arrived.
func (o *Outputs) Fetch(ctx context.Context, console *cli.Console, client *api.Client, id string, ended error) error {
	if exit, ok := errors.AsType[*cli.ExitError](ended); ok && exit.Err != nil || ended != nil && ctx.Err() != nil {
		return ended // the task may still be running, or it never ran
	}
	kept, err := fetch(ctx, client, id, o.requests, console.Status)
	if err != nil {
		var said []string // several copies can lack the same files
		for line := range strings.SplitSeq(err.Error(), "\n") {
			if !slices.Contains(said, line) {
				said = append(said, line)
				console.Say("%s", cli.Printable(line))
			}
		}
	}
	if kept {
		console.Say("its files are kept: `ecsctl cp %s DIRECTORY` copies them", id)
	}
	if err != nil && ended == nil {
		return cli.Exit(cli.ExitService, nil)
	}
	return ended
}

// fetch makes the copies. kept reports that the task has files that were not copied, and
// that the user can still get.
func fetch(ctx context.Context, client *api.Client, id string, all []request, show progress.Display) (kept bool, err error) {
	task, err := client.Get(ctx, id)
	if err != nil {
		return false, fmt.Errorf("copy from task %s: %w", id, err)
	}
	return fetchFrom(ctx, client, task, all, show)
}

// Locals returns the LOCAL part of each --output PATH:LOCAL.
func (o *Outputs) Locals() (locals []string) {
	for _, f := range o.requests {
		if f.copies() {
			locals = append(locals, f.to)
		}
	}
	return locals
}

// CopiesFrom reports whether anything at a path of the container is to be copied to this machine.
func (o *Outputs) CopiesFrom(kept string) bool {
	return slices.ContainsFunc(o.requests, func(f request) bool {
		return f.copies() && (extract.Within(f.from, kept) || extract.Within(kept, f.from))
	})
}

// CopyTo copies the outputs of one of many finished tasks. The given paths replace the destinations that Locals returns, in the same order.
// It fails unless all outputs were kept and copied. The callback arrived receives the clean path of each copy.
func (o *Outputs) CopyTo(ctx context.Context, client *api.Client, task *api.Task, places []string, arrived func(local string), show progress.Display) error {
	all := slices.Clone(o.requests)
	for i, f := range all {
		if f.copies() {
			all[i].to, all[i].arrived, places = places[0], arrived, places[1:]
		}
	}
	_, err := fetchFrom(ctx, client, task, all, show)
	return err
}

func fetchFrom(ctx context.Context, client *api.Client, task *api.Task, all []request, show progress.Display) (kept bool, err error) {
	id := task.ID
	switch {
	case !task.Finished() && slices.ContainsFunc(all, request.copies):
		return false, fmt.Errorf("nothing was copied, because the task has not finished: run `ecsctl cp %s DIRECTORY` after `ecsctl wait %s`", id, id)
	case task.Outputs == nil:
		return false, nil // the program never ran, which the exit status shows, or it still runs
	case task.Outputs.Lost != "":
		return false, fmt.Errorf("its files are lost: %s", task.Outputs.Lost)
	}
	err = notKept(task, "/")
	kept = task.Outputs.Entries > 0 && slices.ContainsFunc(task.Spec.Outputs, func(p string) bool {
		return !slices.ContainsFunc(all, func(f request) bool { return f.from == p })
	})
	if len(all) == 0 {
		return kept, err
	}
	left, failed := download(ctx, client, task, all, show)
	if failed != nil {
		gone := errors.Is(failed, &api.Problem{Code: api.CodeOutputLost}) || errors.Is(failed, &api.Problem{Code: api.CodeNotFound})
		return !gone, errors.Join(err, fmt.Errorf("copy from task %s: %w", id, failed))
	}
	defer left.archive.Close()
	for i := range all {
		failed := left.copy(ctx, i)
		// If the tar is complete, the fault is on this machine.
		kept = kept || failed != nil && err == nil && !errors.Is(failed, extract.ErrLeadsOut) && !errors.Is(failed, fs.ErrNotExist)
		err = errors.Join(err, failed)
	}
	return kept, err
}
