// Package output prints a task's stdout and stderr, each byte once, and reports what is missing.
package output

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"
	"math"
	"regexp"
	"time"

	"ecs/proto/api/attach"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

// Printer prints a task's stdout on stdout and its stderr on stderr, each byte once, and says
// what is missing. Its methods return only errors that end the command.
type Printer struct {
	client  *api.Client
	to      map[string]io.Writer // by stream; other streams are left out
	say     func(format string, args ...any)
	timeout time.Duration // how long to wait for output that can't be reached; 0: the client's default

	attempt    int              // the attempt whose output is printed
	shown      map[string]int64 // by stream: the offset of the next byte of that attempt
	incomplete bool
	stderr     []byte // the last tailBytes of the program's stderr
}

const tailBytes = 4 << 10

var streams = []string{api.Stdout, api.Stderr}

// NewPrinter returns a printer for the output of one task.
func NewPrinter(console *cli.Console, client *api.Client) *Printer {
	return &Printer{client: client, say: console.Say, shown: make(map[string]int64),
		to: map[string]io.Writer{api.Stdout: console.Stdout, api.Stderr: console.Stderr}}
}

// Collect returns what the cluster keeps of a finished task's output. missing has a sentence for
// each stream that is not complete.
func Collect(ctx context.Context, client *api.Client, t *api.Task) (stdout, stderr []byte, missing []string, err error) {
	var out, errOut bytes.Buffer
	p := NewPrinter(&cli.Console{Stdout: &out, Stderr: &errOut}, client)
	p.say = func(format string, args ...any) { missing = append(missing, fmt.Sprintf(format, args...)) }
	err = p.Rest(ctx, t, AllLines)
	return out.Bytes(), errOut.Bytes(), missing, err
}

// Incomplete reports whether some output of the last attempt is missing.
func (p *Printer) Incomplete() bool { return p.incomplete }

// EndOfStderr returns the end of what was printed on stderr, in which hints look for known errors.
func (p *Printer) EndOfStderr() string { return string(p.stderr) }

// SkipTo makes a stream go on at a later offset, without a message.
func (p *Printer) SkipTo(stream string, offset int64) { p.shown[stream] = offset }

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
	if err != nil || o.Attempt < p.attempt || p.to[o.Stream] == nil {
		return err
	}
	p.Begin(o.Attempt)
	if o.Offset > p.shown[o.Stream] {
		p.Gap(o.Stream, o.Offset)
	}
	return p.writeAt(o.Stream, o.Offset, data)
}

// Gap is SkipTo with a message about the missing bytes.
func (p *Printer) Gap(stream string, offset int64) {
	p.say("%s of %s are missing here: nobody read them in time, and they are more than the task keeps", cli.BytesText(offset-p.shown[stream]), stream)
	p.shown[stream], p.incomplete = offset, true
}

// Begin switches to the output of a later attempt, and says so.
func (p *Printer) Begin(attempt int) {
	if attempt <= p.attempt {
		return
	}
	if p.attempt > 0 && len(p.shown) > 0 {
		p.say("attempt %d has ended; the output of attempt %d follows", p.attempt, attempt)
	}
	p.attempt, p.incomplete = attempt, false
	clear(p.shown)
}

// Write prints the next bytes of a stream.
func (p *Printer) Write(stream string, data []byte) error {
	if len(data) == 0 {
		return nil
	}
	if stream == api.Stderr {
		p.stderr = append(p.stderr, data[max(0, len(data)-tailBytes):]...)
		p.stderr = p.stderr[max(0, len(p.stderr)-tailBytes):]
	}
	p.shown[stream] += int64(len(data))
	_, err := p.to[stream].Write(data)
	return err
}

// writeAt prints bytes of a stream that begin at an offset, without those that were printed already.
func (p *Printer) writeAt(stream string, offset int64, data []byte) error {
	return p.Write(stream, data[min(max(0, p.shown[stream]-offset), int64(len(data))):])
}

// Rest prints what has not been printed yet of a finished task's output, or only the last
// lines of each stream.
func (p *Printer) Rest(ctx context.Context, t *api.Task, lines int) error {
	for i, kept := range []*api.Stream{t.Stdout, t.Stderr} {
		if stream := streams[i]; kept != nil && p.to[stream] != nil {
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
	sum := &countingHash{Hash: sha256.New()}
	sum.Write(head)
	if lines >= 0 {
		if lines > 0 && len(endOf(end, lines)) == len(end) { // the lines begin before the end
			text := bytes.NewBuffer(head)
			_, err = p.download(ctx, io.MultiWriter(text, sum), id, stream, int64(len(head)), kept.Kept)
			head = text.Bytes()
		}
		p.shown[stream] = lastLinesAt(head, end, endsAt, lines)
	}
	if err := p.writeAt(stream, 0, head); err != nil {
		return err
	}
	if lines < 0 {
		_, err = p.download(ctx, io.MultiWriter(streamWriter{p, stream}, sum), id, stream, p.shown[stream], kept.Kept)
	}
	if cli.IsWriteError(err) || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	// Agents can't check the files of earlier versions, and control nodes can't check a range.
	if sum.bytes == kept.Kept && kept.SHA256 != "" && hex.EncodeToString(sum.Sum(nil)) != kept.SHA256 {
		p.say("%s is damaged on the node that keeps it: what was printed is not what the program wrote", stream)
		p.incomplete = true
	}
	if shown := p.shown[stream]; shown < endsAt {
		missing, first := cli.BytesText(endsAt-shown), cli.BytesText(shown)
		if err != nil {
			p.say("%s is incomplete: %s are missing here, after the first %s: %s", stream, missing, first, cli.Printable(err.Error()))
		} else {
			p.say("%s was truncated: %s are missing here, after the first %s; use --max-output to keep more, at most 64MiB", stream, missing, first)
		}
		p.shown[stream], p.incomplete = endsAt, true
	}
	return p.writeAt(stream, endsAt, end)
}

// countingHash is a hash that knows how many bytes it covers.
type countingHash struct {
	hash.Hash
	bytes int64
}

func (h *countingHash) Write(p []byte) (int, error) {
	h.bytes += int64(len(p))
	return h.Hash.Write(p)
}

// soFar stands for the current end of a stream that still grows.
const soFar = math.MaxInt64

// download copies a stream from one offset to another. If the answer breaks off, it asks for the
// rest, as long as each request brings more bytes. resumed reports whether it had to ask again.
func (p *Printer) download(ctx context.Context, w io.Writer, id, stream string, from, to int64) (resumed bool, err error) {
	for ; from < to; resumed = true {
		r, err := p.client.Output(ctx, id, stream, api.OutputOptions{Offset: from, Patience: p.timeout})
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

// written returns what an unfinished task has written to a stream, at most 64 MiB. After an error
// it returns what has arrived.
func (p *Printer) written(ctx context.Context, task *api.Task, stream string) ([]byte, error) {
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

// queries matches the escape sequences that a terminal answers.
var queries = regexp.MustCompile(`\x1b\[[0-9;?>=]*[nc]`)

// SkipToPrompt skips the output that a task's terminal has shown already. If it were shown again,
// this terminal would answer its escape sequences, and the program would read the answers as
// input. It returns where to attach, and the last line without such sequences.
func (p *Printer) SkipToPrompt(ctx context.Context, task *api.Task) (start attach.Start, prompt []byte, err error) {
	if n := len(task.Attempts); n > 0 {
		start.Attempt = task.Attempts[n-1].Number
	}
	text, err := p.written(ctx, task, api.Stdout)
	if line := text[bytes.LastIndexByte(text, '\n')+1:]; len(line) < tailBytes {
		prompt = queries.ReplaceAll(line, nil)
	}
	start.Stdout = int64(len(text))
	p.attempt, p.shown[api.Stdout] = start.Attempt, start.Stdout
	return start, prompt, err
}

// askWithin is how long FinalTask waits for a service that has just failed.
const askWithin = 2 * time.Second

// FinalTask returns the record of a task after its events have ended with the error ended, which may
// be nil. The task may have finished in spite of an error, for example if only its output can't be
// reached. If it has not, FinalTask returns that error.
func (p *Printer) FinalTask(ctx context.Context, id string, ended error) (*api.Task, error) {
	if ended == nil {
		return p.client.Get(ctx, id)
	}
	ctx, stop := context.WithTimeout(ctx, askWithin)
	defer stop()
	if task, err := p.client.Get(ctx, id); err == nil && task.Finished() {
		return task, nil
	}
	return nil, ended
}
