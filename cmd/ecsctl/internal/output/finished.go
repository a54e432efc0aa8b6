package output

import (
	"context"
	"errors"
	"io"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

// keepMore is the remedy for output that was truncated.
const keepMore = "use --max-output to keep more (beyond 64MiB the cluster needs an object store)"

// Rest prints what has not been printed yet of a finished task's output, or only the last
// lines of each stream.
func (p *Printer) Rest(ctx context.Context, t *api.Task, lines int) error {
	p.Begin(t.ID, t.LastAttempt()) // no event has announced an attempt that wrote nothing
	for i, kept := range []*api.Stream{t.Stdout, t.Stderr} {
		if stream := streams[i]; kept != nil && p.to[stream] != nil {
			if err := p.restOf(ctx, t, stream, kept, lines); err != nil {
				return err
			}
		}
	}
	if p.last != nil && !p.last.isExact() {
		p.say("stdout has the output of an earlier attempt, and the last attempt wrote something else; "+
			"`ecsctl logs %s` prints the right output. Redirect stdout to a file of its own, or use --all-attempts for a log", t.ID)
		p.incomplete = true
	}
	return nil
}

// restOf prints the three parts of a stream: its beginning from the task's record, what the task's
// agent or the object store keeps, and the end of a truncated stream, which is in the record again.
func (p *Printer) restOf(ctx context.Context, t *api.Task, stream string, kept *api.Stream, lines int) error {
	head, headErr := kept.Content()
	end, endErr := kept.TailContent()
	if err := errors.Join(headErr, endErr); err != nil {
		return err
	}
	endsAt := kept.Bytes - int64(len(end))
	var err error
	if lines >= 0 {
		last := &lastLines{n: lines, at: endsAt}
		if last.Write(end); !last.found() { // the lines begin before the tail that the record holds
			last, err = p.findLines(ctx, t, stream, min(kept.Kept, endsAt), end, lines)
		}
		if err != nil {
			last = &lastLines{n: lines}
			last.Write(head[:min(int64(len(head)), endsAt)])
			last.Write(end)
		}
		p.shown[stream] = last.start()
	}
	if from := p.shown[stream]; err != nil {
		err = errors.Join(p.writeAt(stream, 0, head), err)
	} else if from < min(kept.Kept, endsAt) {
		err = p.download(ctx, streamWriter{p, stream}, t, stream, from, kept.Kept)
	}
	if cli.IsWriteError(err) || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if errors.Is(err, api.ErrDamaged) {
		p.say("%s is damaged on its way or where it is kept: what was printed is not what the program wrote", stream)
		p.shown[stream], p.incomplete = max(p.shown[stream], min(kept.Kept, endsAt)), true
		err = nil
	}
	if shown := p.shown[stream]; shown < endsAt {
		missing, first := cli.BytesText(endsAt-shown), cli.BytesText(shown)
		if err != nil {
			p.say("%s is incomplete: %s are missing here, after the first %s: %s", stream, missing, first, cli.Printable(err.Error()))
		} else {
			p.say("%s was truncated: %s are missing here, after the first %s; %s", stream, missing, first, keepMore)
		}
		p.shown[stream], p.incomplete = endsAt, true
	}
	return p.writeAt(stream, endsAt, end)
}

// findLines finds the last n lines of a stream that consists of the stored bytes up to the offset first, followed by the slice end. It
// downloads growing suffixes of the stored bytes, so that finding the last lines of a huge stream is fast.
func (p *Printer) findLines(ctx context.Context, t *api.Task, stream string, first int64, end []byte, n int) (*lastLines, error) {
	for length := int64(recentBytes); ; length *= 8 {
		from := max(0, first-length)
		last := &lastLines{n: n, at: from}
		if err := p.download(ctx, &limited{last, first - from}, t, stream, from, first); err != nil {
			return nil, err
		}
		if last.Write(end); last.found() || from == 0 {
			return last, nil
		}
	}
}

// limited passes on the first bytes that are written to it, and drops the others.
type limited struct {
	to   io.Writer
	left int64
}

// Write implements io.Writer.
func (l *limited) Write(p []byte) (int, error) {
	n, err := l.to.Write(p[:min(int64(len(p)), l.left)])
	l.left -= int64(n)
	return len(p), err
}

// download copies the stored part of a stream to w, starting at an offset. The end offset is used only to show the progress.
func (p *Printer) download(ctx context.Context, w io.Writer, t *api.Task, stream string, from, to int64) error {
	o := api.DownloadOptions{Offset: from, Partial: true} // restOf reports what is not kept
	if !t.InStore() {
		o.Patience = p.timeout
	}
	return progress.Copy(p.displayFor(stream), "receiving "+stream, to-from, w, func(w io.Writer) error { return p.client.Download(ctx, w, t, stream, o) })
}

// displayFor returns where the progress of a stream is shown.
func (p *Printer) displayFor(stream string) progress.Display {
	if stream != api.Stdout { // it is printed where the progress would be
		return progress.Hidden
	}
	return p.show
}
