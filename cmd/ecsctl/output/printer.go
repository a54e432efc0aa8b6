// Package output prints a task's stdout and stderr, each byte once, and reports what is missing.
package output

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

// Printer prints a task's stdout on stdout and its stderr on stderr, each byte once, and says
// what is missing. Its methods return only errors that end the command.
type Printer struct {
	client  *api.Client
	To      map[string]io.Writer // by stream; other streams are left out
	say     func(format string, args ...any)
	Timeout time.Duration // with output that can't be reached; 0: that of the client

	Attempt    int              // whose output is printed
	Shown      map[string]int64 // by stream: the offset of the next byte of that attempt
	Incomplete bool             // some of the attempt's output is missing
	Stderr     tail             // the end of the program's stderr, for hints
}

var streams = []string{api.Stdout, api.Stderr}

func NewPrinter(e *cli.Env, client *api.Client) Printer {
	return Printer{client: client, say: e.Say, Shown: make(map[string]int64),
		To: map[string]io.Writer{api.Stdout: e.Stdout, api.Stderr: e.Stderr}}
}

// Events prints the output in a task's events, and passes the other events to changed.
func (p *Printer) Events(events iter.Seq2[api.Event, error], changed func(*api.Task)) error {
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
func (p *Printer) piece(o *api.OutputEvent) error {
	data, err := o.Content()
	if err != nil || o.Attempt < p.Attempt || p.To[o.Stream] == nil {
		return err
	}
	p.Begin(o.Attempt)
	if o.Offset > p.Shown[o.Stream] {
		p.Gap(o.Stream, o.Offset)
	}
	return p.writeAt(o.Stream, o.Offset, data)
}

// Gap reports that a stream goes on at a later offset.
func (p *Printer) Gap(stream string, offset int64) {
	p.say("%s of %s are missing here: nobody read them in time, and they are more than the task keeps", cli.BytesText(offset-p.Shown[stream]), stream)
	p.Shown[stream], p.Incomplete = offset, true
}

// Begin reports that the output of another attempt follows.
func (p *Printer) Begin(attempt int) {
	if attempt <= p.Attempt {
		return
	}
	if p.Attempt > 0 && len(p.Shown) > 0 {
		p.say("attempt %d has ended; the output of attempt %d follows", p.Attempt, attempt)
	}
	p.Attempt, p.Incomplete = attempt, false
	clear(p.Shown)
}

// Write prints the next bytes of a stream.
func (p *Printer) Write(stream string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if stream == api.Stderr {
		p.Stderr.add(data)
	}
	p.Shown[stream] += int64(len(data))
	_, err := p.To[stream].Write(data)
	return err
}

// writeAt prints bytes of a stream that begin at an offset, without those that were printed already.
func (p *Printer) writeAt(stream string, offset int64, data []byte) error {
	return p.Write(stream, data[min(max(0, p.Shown[stream]-offset), int64(len(data))):])
}

// streamOf returns what the record of a finished task has of a stream, or nil.
func streamOf(t *api.Task, stream string) *api.Stream {
	if stream == api.Stderr {
		return t.Stderr
	}
	return t.Stdout
}

// Rest prints what has not been printed yet of a finished task's output, or only the last
// lines of each stream.
func (p *Printer) Rest(ctx context.Context, t *api.Task, lines int) error {
	for _, stream := range streams {
		if kept := streamOf(t, stream); kept != nil && p.To[stream] != nil {
			if err := p.restOf(ctx, t.ID, stream, kept, lines); err != nil {
				return err
			}
		}
	}
	return nil
}

// restOf prints the three parts of a stream: its beginning from the task's record, what the
// task's agent keeps, and the end of a truncated stream, which is in the record again.
func (p *Printer) restOf(ctx context.Context, id, stream string, kept *api.Stream, lines int) error {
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
		p.Shown[stream] = lastLinesAt(head, end, endsAt, lines)
	}
	if err := p.writeAt(stream, 0, head); err != nil {
		return err
	}
	if lines < 0 {
		_, err = p.download(ctx, streamWriter{p, stream}, id, stream, p.Shown[stream], kept.Kept)
	}
	if cli.IsWriteError(err) || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	if shown := p.Shown[stream]; shown < endsAt {
		missing, first := cli.BytesText(endsAt-shown), cli.BytesText(shown)
		if err != nil {
			p.say("%s is incomplete: %s are missing here, after the first %s: %s", stream, missing, first, cli.Printable(err.Error()))
		} else {
			p.say("%s was truncated: %s are missing here, after the first %s; use --max-output to keep more, at most 64MiB", stream, missing, first)
		}
		p.Shown[stream], p.Incomplete = endsAt, true
	}
	return p.writeAt(stream, endsAt, end)
}

// soFar is the end of a stream that still grows.
const soFar = math.MaxInt64

// download copies a stream from one offset to another. If the answer breaks off, it asks for the
// rest, as long as that brings something. resumed reports whether it did.
func (p *Printer) download(ctx context.Context, w io.Writer, id, stream string, from, to int64) (resumed bool, err error) {
	for ; from < to; resumed = true {
		r, err := p.client.Output(ctx, id, stream, api.OutputOptions{Offset: from, Patience: p.Timeout})
		if err != nil {
			return resumed, err
		}
		n, err := io.Copy(w, r)
		_ = r.Close() // it was only read
		if from += n; from >= to && !cli.IsWriteError(err) || err == nil && to == soFar {
			break
		}
		if cli.IsWriteError(err) || n == 0 {
			return resumed, cmp.Or(err, io.ErrUnexpectedEOF)
		}
	}
	return resumed, nil
}

// Written returns what an unfinished task has written to a stream, at most 64 MiB. After an error
// it returns what has arrived.
func (p *Printer) Written(ctx context.Context, task *api.Task, stream string) ([]byte, error) {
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
	*Printer
	stream string
}

func (w streamWriter) Write(p []byte) (int, error) { return len(p), w.Printer.Write(w.stream, p) }

// tail keeps the end of what is written to it.
type tail struct{ kept []byte }

const TailBytes = 4 << 10

func (t *tail) add(p []byte) {
	t.kept = append(t.kept, p[max(0, len(p)-TailBytes):]...)
	t.kept = t.kept[max(0, len(t.kept)-TailBytes):]
}

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	t.add(p)
	return len(p), nil
}

func (t *tail) String() string { return string(t.kept) }

// askWithin is how long finalTask waits for a service that has just failed.
const askWithin = 2 * time.Second

// FinalTask returns a task that was followed. If that has ended with an error, the task may have
// finished all the same, for example with output that can't be reached. If not, finalTask returns
// the error.
func FinalTask(ctx context.Context, client *api.Client, id string, ended error) (*api.Task, error) {
	if ended == nil {
		return client.Get(ctx, id)
	}
	ctx, stop := context.WithTimeout(ctx, askWithin)
	defer stop()
	if task, err := client.Get(ctx, id); err == nil && task.Finished() {
		return task, nil
	}
	return nil, ended
}
