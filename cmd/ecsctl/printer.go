package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"time"

	"ecs/proto/api"
)

// printer prints a task's stdout on stdout and its stderr on stderr, each byte once, and says
// what is missing. Its methods return only errors that end the command.
type printer struct {
	client  *api.Client
	to      map[string]io.Writer // by stream; other streams are left out
	say     func(format string, args ...any)
	timeout time.Duration // with output that can't be reached; 0: that of the client

	attempt    int              // whose output is printed
	shown      map[string]int64 // by stream: the offset of the next byte of that attempt
	incomplete bool             // some of the attempt's output is missing
	stderr     tail             // the end of the program's stderr, for hints
}

var streams = []string{api.Stdout, api.Stderr}

func (a *app) newPrinter(client *api.Client) printer {
	return printer{client: client, say: a.say, shown: make(map[string]int64),
		to: map[string]io.Writer{api.Stdout: a.stdout, api.Stderr: a.stderr}}
}

// events prints the output in a task's events, and passes the other events to changed.
func (p *printer) events(events iter.Seq2[api.Event, error], changed func(*api.Task)) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		if e.Type != api.EventOutput {
			changed(e.Task)
		} else if err := p.piece(e.Output); err != nil {
			return err
		}
	}
	return nil
}

// piece prints what is new in a piece of output.
func (p *printer) piece(o *api.OutputEvent) error {
	data, err := o.Content()
	if err != nil || o.Attempt < p.attempt || p.to[o.Stream] == nil {
		return err
	}
	p.begin(o.Attempt)
	if o.Offset > p.shown[o.Stream] {
		p.gap(o.Stream, o.Offset)
	}
	return p.writeAt(o.Stream, o.Offset, data)
}

// gap reports that a stream goes on at a later offset.
func (p *printer) gap(stream string, offset int64) {
	p.say("%s of %s are missing here: nobody read them in time, and they are more than the task keeps", bytesText(offset-p.shown[stream]), stream)
	p.shown[stream], p.incomplete = offset, true
}

// begin reports that the output of another attempt follows.
func (p *printer) begin(attempt int) {
	if attempt <= p.attempt {
		return
	}
	if p.attempt > 0 && len(p.shown) > 0 {
		p.say("attempt %d has ended; the output of attempt %d follows", p.attempt, attempt)
	}
	p.attempt, p.incomplete = attempt, false
	clear(p.shown)
}

// write prints the next bytes of a stream.
func (p *printer) write(stream string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if stream == api.Stderr {
		p.stderr.add(data)
	}
	p.shown[stream] += int64(len(data))
	_, err := p.to[stream].Write(data)
	return err
}

// writeAt prints bytes of a stream that begin at an offset, without those that were printed already.
func (p *printer) writeAt(stream string, offset int64, data []byte) error {
	return p.write(stream, data[min(max(0, p.shown[stream]-offset), int64(len(data))):])
}

// streamOf returns what the record of a finished task has of a stream, or nil.
func streamOf(t *api.Task, stream string) *api.Stream {
	if stream == api.Stderr {
		return t.Stderr
	}
	return t.Stdout
}

// rest prints what has not been printed yet of a finished task's output, or only the last
// lines of each stream.
func (p *printer) rest(ctx context.Context, t *api.Task, lines int) error {
	for _, stream := range streams {
		if kept := streamOf(t, stream); kept != nil && p.to[stream] != nil {
			if err := p.restOf(ctx, t.ID, stream, kept, lines); err != nil {
				return err
			}
		}
	}
	return nil
}

// restOf prints the three parts of a stream: its beginning from the task's record, what the
// task's agent keeps, and the end of a truncated stream, which is in the record again.
func (p *printer) restOf(ctx context.Context, id, stream string, kept *api.Stream, lines int) error {
	head, headErr := kept.Content()
	end, endErr := kept.TailContent()
	if err := errors.Join(headErr, endErr); err != nil {
		return err
	}
	endsAt := kept.Bytes - int64(len(end))
	var err error
	if lines >= 0 {
		if lines > 0 && len(endOf(end, lines)) == len(end) { // the lines begin before the end
			text := bytes.NewBuffer(head)
			_, err = p.download(ctx, text, id, stream, int64(len(head)), kept.Kept)
			head = text.Bytes()
		}
		p.shown[stream] = lastLinesAt(head, end, endsAt, lines)
	}
	if err := p.writeAt(stream, 0, head); err != nil {
		return err
	}
	if lines < 0 {
		_, err = p.download(ctx, streamWriter{p, stream}, id, stream, p.shown[stream], kept.Kept)
	}
	if unwritable(err) || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if shown := p.shown[stream]; shown < endsAt {
		missing, first := bytesText(endsAt-shown), bytesText(shown)
		if err != nil {
			p.say("%s is incomplete: %s are missing here, after the first %s: %s", stream, missing, first, printable(err.Error()))
		} else {
			p.say("%s was truncated: %s are missing here, after the first %s; use --max-output to keep more, at most 64MiB", stream, missing, first)
		}
		p.shown[stream], p.incomplete = endsAt, true
	}
	return p.writeAt(stream, endsAt, end)
}

// soFar is the end of a stream that still grows.
const soFar = math.MaxInt64

// download copies a stream from one offset to another. If the answer breaks off, it asks for the
// rest, as long as that brings something. resumed reports whether it did.
func (p *printer) download(ctx context.Context, w io.Writer, id, stream string, from, to int64) (resumed bool, err error) {
	for ; from < to; resumed = true {
		r, err := p.client.Output(ctx, id, stream, api.OutputOptions{Offset: from, Patience: p.timeout})
		if err != nil {
			return resumed, err
		}
		n, err := io.Copy(w, r)
		_ = r.Close() // it was only read
		if from += n; from >= to && !unwritable(err) || err == nil && to == soFar {
			break
		}
		if unwritable(err) || n == 0 {
			return resumed, cmp.Or(err, io.ErrUnexpectedEOF)
		}
	}
	return resumed, nil
}

// written returns what an unfinished task has written to a stream, at most 64 MiB. After an error
// it returns what has arrived.
func (p *printer) written(ctx context.Context, task *api.Task, stream string) ([]byte, error) {
	var text bytes.Buffer
	resumed, err := p.download(ctx, &text, task.ID, stream, 0, soFar)
	if err != nil || !resumed {
		return text.Bytes(), err
	}
	now, err := p.client.Get(ctx, task.ID)
	if err == nil && (len(now.Attempts) > max(1, len(task.Attempts)) || now.State == api.StatePending) {
		// The parts may be of different attempts.
		return nil, errors.New("the task's attempt ended while its output was read; repeat the command")
	}
	return text.Bytes(), err
}

type streamWriter struct {
	*printer
	stream string
}

func (w streamWriter) Write(p []byte) (int, error) { return len(p), w.write(w.stream, p) }

// tail keeps the end of what is written to it.
type tail struct{ kept []byte }

const tailBytes = 4 << 10

func (t *tail) add(p []byte) {
	t.kept = append(t.kept, p[max(0, len(p)-tailBytes):]...)
	t.kept = t.kept[max(0, len(t.kept)-tailBytes):]
}

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	t.add(p)
	return len(p), nil
}

func (t *tail) String() string { return string(t.kept) }
