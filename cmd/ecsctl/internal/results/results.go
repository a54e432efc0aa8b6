// Package results downloads the files that a finished task has left, and copies them to this machine.
package results

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/extract"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/internal/task"
	"ecs/proto/api"
)

// toStdout is the destination that stands for a tar on stdout.
const toStdout = "-"

// request says what to copy from a task, and where to.
type request struct {
	from        string             // an absolute and clean path; "/" means all outputs
	to          string             // empty: only check that from exists
	contentOnly bool               // a directory becomes the destination, instead of going into it
	stdout      io.Writer          // used if to is toStdout
	arrived     func(local string) // see extract.Target
}

func (f request) copies() bool      { return f.to != "" }
func (f request) wantsStdout() bool { return f.to == toStdout }

// Copy copies a path from the outputs of a finished task to a local path, or as a tar to stdout if the destination is "-". An empty source
// path means all outputs, and a source path that ends with "/." means a directory's content.
func Copy(ctx context.Context, console *cli.Console, client *api.Client, task *api.Task, from, to string) error {
	switch {
	case len(task.Spec.Outputs) == 0 && !task.Finished():
		return errors.New("it requested no outputs (run --output), and does not accept copies while it runs (run --exec)")
	case len(task.Spec.Outputs) == 0:
		return errors.New("it has finished, so its container is gone, and it requested no outputs; name the paths to keep when you submit it (run --output)")
	case !task.Finished():
		return fmt.Errorf("it is %s; its files are available once it has finished", task.State)
	}
	f := request{from: path.Clean("/" + from), to: to, contentOnly: strings.HasSuffix(from, "/."), stdout: console.Stdout}
	left, err := download(ctx, client, task, []request{f}, console.Status)
	if err != nil {
		return err
	}
	defer left.archive.Close()
	return left.copy(ctx, 0)
}

// files are the files that a finished task has left. Both `run --output` and `cp` copy from them.
type files struct {
	task     *api.Task
	archive  *extract.Archive
	requests []request
	targets  []*extract.Target // for each request; nil if it copies nothing
}

// download gets the files of a finished task, and checks them before any file is replaced. The caller
// closes their archive.
func download(ctx context.Context, client *api.Client, task *api.Task, all []request, show progress.Display) (*files, error) {
	if task.Outputs == nil {
		// Request the outputs anyway, because the service's error says why there are none.
		in, err := client.Outputs(ctx, task.ID, 0)
		if err != nil {
			return nil, err
		}
		_ = in.Close() // it is not read
		return nil, errors.New("the service sent files that are missing in the task's description")
	}
	r := &files{task: task, requests: all, targets: make([]*extract.Target, len(all))}
	var wanted []*extract.Target
	for i, f := range all {
		if !f.copies() {
			continue
		}
		r.targets[i] = &extract.Target{From: f.from, To: f.to, Arrived: f.arrived}
		if f.wantsStdout() {
			r.targets[i].Tar = f.stdout
		}
		if f.wantsStdout() && cli.MayReachTerminal(f.stdout) || extract.IsStream(f.to) {
			show = progress.Hidden // the progress would mix with what the stream's reader prints
		}
		wanted = append(wanted, r.targets[i])
	}
	write := func(ctx context.Context, w io.Writer) error {
		return progress.Copy(show, "receiving files", task.Outputs.Bytes, w, func(w io.Writer) error {
			return client.Download(ctx, w, task, api.OutputsTar, api.DownloadOptions{Partial: true}) // the caller reports what was left out
		})
	}
	var err error
	r.archive, err = extract.Receive(ctx, extract.Source{Dir: "/", Outputs: task.Spec.Outputs, Size: task.Outputs.Bytes, Write: write}, wanted...)
	return r, err
}

// copy copies as much as it can for one of the requests. It returns an error unless everything has arrived.
func (r *files) copy(ctx context.Context, request int) error {
	f := r.requests[request]
	found, err := r.archive.Select(f.from)
	if err != nil {
		if why := notKept(r.task, f.from); why != nil {
			return why
		}
		return err
	}
	if f.copies() {
		err = found.CopyTo(ctx, r.targets[request], f.contentOnly)
	}
	if errors.Is(err, extract.ErrLeadsOut) {
		err = fmt.Errorf("%w\nIf you trust the task, `ecsctl cp %s:%s - | tar x` unpacks its links as they are", err, r.task.ID, f.from)
	}
	if found.IsDir {
		err = errors.Join(err, notKept(r.task, found.Path))
	}
	return errors.Join(err, untoldRollback(r.task.Rollback))
}

// untoldRollback returns an error if a sandbox has ended before any call could report its rollback. r may be nil.
func untoldRollback(r *api.Rollback) error {
	if r == nil || r.Reported {
		return nil
	}
	why := task.Rollback{To: r.To, Reason: r.Reason, FilesKept: r.FilesKept}
	return errors.New("the outputs may be incomplete: " + cli.Printable(why.Explain()))
}

// notKept returns an error if files at a path are not in the tar, or may not be.
func notKept(t *api.Task, at string) (err error) {
	o := t.Outputs
	overlaps := func(p string) bool { return extract.Within(p, at) || extract.Within(at, p) }
	for _, p := range o.Missing {
		if overlaps(p) {
			err = errors.Join(err, fmt.Errorf("the program left nothing at %s", p))
		}
	}
	// The task's record may not name every file that was left out: it lists only the first ones,
	// shortens a long name to its end, and has no names for what came after the tar was full.
	const longestHeader = 16 << 10
	// If the object store has failed, the task's limits may have been as low as those of a cluster without a store.
	limit := cmp.Or(int64(t.Spec.MaxOutputs), api.MaxOutputs)
	allNamed := o.LeftOutCount > 0 && o.LeftOutCount == len(o.LeftOut) &&
		o.Entries+o.LeftOutCount < api.MaxOutputEntries && o.Bytes < min(limit, api.MaxOutputs)-longestHeader
	named := slices.ContainsFunc(o.LeftOut, func(l api.LeftOut) bool { return overlaps(l.Path) || strings.HasPrefix(l.Path, "...") })
	if !o.Truncated || allNamed && !named {
		return err
	}
	incomplete := "the files are incomplete, because " + whyIncomplete(t, limit)
	if len(o.LeftOut) > 0 {
		incomplete += "; left out: " + LeftOut(o)
	}
	return errors.Join(err, errors.New(incomplete))
}

// whyIncomplete describes the limits on a task's outputs. limit is the maximum size of its tar in bytes.
func whyIncomplete(t *api.Task, limit int64) string {
	const most = "the task could leave at most %s as a tar and %d files"
	if t.Stored == nil && limit <= api.MaxOutputs {
		return fmt.Sprintf(most, cli.BytesText(limit), api.MaxOutputEntries)
	}
	return fmt.Sprintf(most+", or less if the object store failed at that time", cli.BytesText(limit), task.MaxStoredEntries)
}

// LeftOut lists files that were left out, with their sizes.
func LeftOut(o *api.Outputs) string {
	var names []string
	for _, l := range o.LeftOut {
		l.Path = strings.ReplaceAll(l.Path, "\n", `\n`) // the program must not add lines to a message
		if l.Bytes > 0 {
			l.Path += " (" + cli.BytesText(l.Bytes) + ")"
		}
		names = append(names, l.Path)
	}
	list := strings.Join(names, ", ")
	if more := o.LeftOutCount - len(names); more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}
