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
	"slices"
	"strings"

	"ecs/cmd/ecsctl/cli"
	"ecs/cmd/ecsctl/extract"
	"ecs/proto/api"
)

// ToStdout is the destination that stands for a tar on stdout.
const ToStdout = "-"

// Copy is a copy from a task to this machine.
type Copy struct {
	From string // an absolute and clean path; "/": all outputs
	To   string // empty: from is only checked
	// contentOnly: a directory becomes to, instead of going into it.
	ContentOnly bool
	Stdout      io.Writer // for toStdout
}

func (f Copy) Copies() bool { return f.To != "" }

// Files are the files that a finished task has left. Both `run --output` and `cp` copy from them.
type Files struct {
	task    *api.Task
	tar     []byte
	archive *extract.Archive
}

// Download gets the files of a finished task, and checks them before anything is written.
func Download(ctx context.Context, client *api.Client, task *api.Task) (*Files, error) {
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
		if n == 0 || ctx.Err() != nil { // otherwise a proxy may have cut the answer, and the next one continues it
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
	return &Files{task: task, tar: tar.Bytes(), archive: archive}, err
}

// Copy copies as much as it can. It returns an error unless everything at f.from has arrived.
func (r *Files) Copy(ctx context.Context, f Copy) error {
	found, err := r.archive.Select(f.From)
	if err != nil {
		if why := NotKept(r.task.Outputs, f.From); why != nil {
			return why
		}
		return err
	}
	switch {
	case !f.Copies():
	case f.To != ToStdout:
		err = found.CopyTo(ctx, f.To, f.ContentOnly)
	case f.From == "/":
		_, err = f.Stdout.Write(r.tar)
	default:
		err = found.WriteTar(f.Stdout)
	}
	if errors.Is(err, extract.ErrLeadsOut) {
		err = fmt.Errorf("%w\nIf you trust the task, `ecsctl cp %s:%s - | tar x` unpacks its links as they are", err, r.task.ID, f.From)
	}
	if found.IsDir {
		err = errors.Join(err, NotKept(r.task.Outputs, found.Path))
	}
	return err
}

// NotKept returns an error if files at a path are not in the tar, or may not be.
func NotKept(o *api.Outputs, at string) (err error) {
	overlaps := func(p string) bool { return extract.Within(p, at) || extract.Within(at, p) }
	for _, p := range o.Missing {
		if overlaps(p) {
			err = errors.Join(err, fmt.Errorf("the program left nothing at %s", p))
		}
	}
	// The record has the first names only, only the end of a long one, and none for what came
	// after the tar was full.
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
