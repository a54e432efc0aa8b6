// Package results downloads the files that a finished task has left, and copies them to this machine.
package results

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/extract"
	"ecs/proto/api"
)

// toStdout is the destination that stands for a tar on stdout.
const toStdout = "-"

// request says what to copy from a task, and where to.
type request struct {
	from        string    // an absolute and clean path; "/" means all outputs
	to          string    // empty: only check that from exists
	contentOnly bool      // a directory becomes the destination, instead of going into it
	stdout      io.Writer // used if to is toStdout
}

func (f request) copies() bool      { return f.to != "" }
func (f request) wantsStdout() bool { return f.to == toStdout }

// Copy copies a path from the outputs of a finished task to a local path, or with "-" as a tar to
// stdout. An empty from means all outputs, and one that ends with "/." a directory's content.
func Copy(ctx context.Context, client *api.Client, task *api.Task, from, to string, stdout io.Writer) error {
	switch {
	case len(task.Spec.Outputs) == 0 && !task.Finished():
		return errors.New("it requested no outputs (run --output), and does not accept copies while it runs (run --exec)")
	case len(task.Spec.Outputs) == 0:
		return errors.New("it has finished, and requested no outputs; name the paths to keep when you submit it (run --output)")
	case !task.Finished():
		return fmt.Errorf("it is %s; its files are available once it has finished", task.State)
	}
	left, err := download(ctx, client, task)
	if err != nil {
		return err
	}
	return left.copy(ctx, request{from: path.Clean("/" + from), to: to, contentOnly: strings.HasSuffix(from, "/."), stdout: stdout})
}

// files are the files that a finished task has left. Both `run --output` and `cp` copy from them.
type files struct {
	task    *api.Task
	tar     []byte
	archive *extract.Archive
}

// download gets the files of a finished task, and checks them before anything is written.
func download(ctx context.Context, client *api.Client, task *api.Task) (*files, error) {
	var tar bytes.Buffer
	if task.Outputs != nil {
		tar.Grow(int(min(max(task.Outputs.Bytes, 0), api.MaxOutputs)) + bytes.MinRead)
	}
	for {
		in, err := client.Outputs(ctx, task.ID, int64(tar.Len()))
		if err != nil {
			return nil, err
		}
		n, err := tar.ReadFrom(io.LimitReader(in, int64(api.MaxOutputs-tar.Len())))
		_ = in.Close() // everything that matters was read
		if err == nil {
			break
		}
		if n == 0 || ctx.Err() != nil { // after some progress, ask for the rest: a proxy may have cut the answer
			return nil, err
		}
	}
	if task.Outputs == nil {
		return nil, errors.New("the service sent files that are missing in the task's description")
	}
	if sum := sha256.Sum256(tar.Bytes()); hex.EncodeToString(sum[:]) != task.Outputs.SHA256 {
		return nil, fmt.Errorf("the received data is damaged: its SHA-256 is %x, want %s", sum, task.Outputs.SHA256)
	}
	archive, err := extract.Open(tar.Bytes(), task.Spec.Outputs)
	return &files{task: task, tar: tar.Bytes(), archive: archive}, err
}

// copy copies as much as it can. It returns an error unless everything at f.from has arrived.
func (r *files) copy(ctx context.Context, f request) error {
	found, err := r.archive.Select(f.from)
	if err != nil {
		if why := notKept(r.task.Outputs, f.from); why != nil {
			return why
		}
		return err
	}
	switch {
	case !f.copies():
	case f.to != toStdout:
		err = found.CopyTo(ctx, f.to, f.contentOnly)
	case f.from == "/":
		_, err = f.stdout.Write(r.tar)
	default:
		err = found.WriteTar(f.stdout)
	}
	if errors.Is(err, extract.ErrLeadsOut) {
		err = fmt.Errorf("%w\nIf you trust the task, `ecsctl cp %s:%s - | tar x` unpacks its links as they are", err, r.task.ID, f.from)
	}
	if found.IsDir {
		err = errors.Join(err, notKept(r.task.Outputs, found.Path))
	}
	return err
}

// notKept returns an error if files at a path are not in the tar, or may not be.
func notKept(o *api.Outputs, at string) (err error) {
	overlaps := func(p string) bool { return extract.Within(p, at) || extract.Within(at, p) }
	for _, p := range o.Missing {
		if overlaps(p) {
			err = errors.Join(err, fmt.Errorf("the program left nothing at %s", p))
		}
	}
	// The task's record may not name every file that was left out: it lists only the first ones,
	// shortens a long name to its end, and has no names for what came after the tar was full.
	const longestHeader = 16 << 10
	allNamed := o.LeftOutCount > 0 && o.LeftOutCount == len(o.LeftOut) &&
		o.Entries+o.LeftOutCount < api.MaxOutputEntries && o.Bytes < api.MaxOutputs-longestHeader
	named := slices.ContainsFunc(o.LeftOut, func(l api.LeftOut) bool { return overlaps(l.Path) || strings.HasPrefix(l.Path, "...") })
	if !o.Truncated || allNamed && !named {
		return err
	}
	incomplete := fmt.Sprintf("the files are incomplete, because a task can leave at most %s as a tar and %d files", cli.BytesText(api.MaxOutputs), api.MaxOutputEntries)
	if len(o.LeftOut) > 0 {
		incomplete += "; left out: " + LeftOut(o)
	}
	return errors.Join(err, errors.New(incomplete))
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
