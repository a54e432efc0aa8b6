// Package output prints a task's stdout and stderr, each byte once, and reports what is missing.
package output

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"time"

	"ecs/internal/lazy"
	"ecs/proto/api/attach"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/proto/api"
)

// Printer prints a task's stdout on stdout and its stderr on stderr, each byte once, and says
// what is missing. Its methods return only errors that end the command.
type Printer struct {
	client  *api.Client
	to      map[string]io.Writer // by stream; other streams are left out
	say     func(format string, args ...any)
	show    progress.Display
	image   func(task string, p *api.ImageProgress)
	timeout time.Duration // how long to wait for an agent that can't be reached; 0: the client's default

	last *lastAttempt // nil: stdout gets the output of all attempts

	attempt    int              // the attempt whose output is printed
	shown      map[string]int64 // by stream: the offset of the next byte of that attempt
	truncated  map[string]bool  // by stream: its node keeps only a part of what the unfinished task has written
	incomplete bool
	stderr     []byte // the last tailBytes of the program's stderr
}

const tailBytes = 4 << 10

var streams = []string{api.Stdout, api.Stderr}

// AllAttemptsUsage is the help of the flag --all-attempts.
const AllAttemptsUsage = "print the stdout of every attempt, as for a log; by default a pipe gets only that of the last one, " +
	"and a retry removes the earlier attempt's output from a file, after 2>&1 also its stderr"

// NewPrinter returns a printer for the output of one task. Without allAttempts, a stdout that is not a terminal ends up
// with exactly the bytes of the last attempt, or the printer is Incomplete.
func NewPrinter(console *cli.Console, client *api.Client, allAttempts bool) *Printer {
	p := &Printer{client: client, say: console.Say, show: console.Status, image: console.ShowImage, shown: make(map[string]int64),
		truncated: make(map[string]bool), to: map[string]io.Writer{api.Stdout: console.Stdout, api.Stderr: console.Stderr}}
	if console.ShowsStatus() && cli.MayReachTerminal(console.Stdout) {
		p.show = progress.Hidden // the output itself shows the progress
	}
	// If a tar has taken stdout, the program's stdout is a part of the log on stderr.
	if !allAttempts && console.Stdout != console.Stderr && holdsBytes(console.Stdout) {
		p.last = &lastAttempt{stdout: console.Stdout, stderr: console.Stderr}
		p.to[api.Stdout] = p.last
	}
	return p
}

// Collect writes what the cluster keeps of a finished task's output. missing has a sentence for
// each stream that is not complete.
func Collect(ctx context.Context, client *api.Client, t *api.Task, stdout, stderr io.Writer, show progress.Display) (missing []string, err error) {
	p := NewPrinter(&cli.Console{Stdout: stdout, Stderr: stderr}, client, true)
	p.say, p.show = func(format string, args ...any) { missing = append(missing, fmt.Sprintf(format, args...)) }, show
	err = p.Rest(ctx, t, AllLines)
	return missing, err
}

// Incomplete reports whether some output of the last attempt is missing, or stdout holds that of another attempt.
func (p *Printer) Incomplete() bool { return p.incomplete }

// EndOfStderr returns the end of what was printed on stderr, in which hints look for known errors.
func (p *Printer) EndOfStderr() string { return string(p.stderr) }

// SkipTo makes a stream go on at a later offset, without a message.
func (p *Printer) SkipTo(stream string, offset int64) { p.shown[stream] = offset }

// Events prints the output in a task's events. For every other event, it passes the updated task to the callback.
func (p *Printer) Events(id string, events iter.Seq2[api.Event, error], changed func(*api.Task)) error {
	for e, err := range events {
		if err != nil {
			return err
		}
		switch {
		case e.Type == api.EventOutput:
			if err := p.piece(id, e.Output); err != nil {
				return err
			}
		case e.Task.PausedUnasked(): // Its end may be days away.
			return fmt.Errorf("task %s does not run, because %s; its files are kept, and `ecsctl resume %[1]s` starts it again",
				id, e.Task.Paused.Reason)
		default:
			changed(e.Task)
		}
	}
	return nil
}

// piece prints what is new in a piece of output.
func (p *Printer) piece(id string, o *api.OutputEvent) error {
	data, err := o.Content()
	if err != nil || o.Attempt < p.attempt || p.to[o.Stream] == nil {
		return err
	}
	p.Begin(id, o.Attempt)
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

// Begin switches to the output of a task's later attempt, and says so.
func (p *Printer) Begin(id string, attempt int) {
	if attempt <= p.attempt {
		return
	}
	const follows = "attempt %d has ended; the output of attempt %d follows"
	removed := p.last != nil && p.last.restart() // before the message, which may go to the same file
	switch {
	case removed:
		p.say(follows+". That of attempt %[1]d was removed from the redirected stdout: `ecsctl logs --attempt %[1]d %[3]s` "+
			"shows what the cluster has of it, and --all-attempts keeps it in a log", p.attempt, attempt, id)
	case p.attempt > 0 && len(p.shown) > 0:
		p.say(follows, p.attempt, attempt)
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

// soFar stands for the current end of a stream that still grows.
const soFar = math.MaxInt64

// written copies what an unfinished task has written to a stream, up to an offset. If the answer breaks
// off, it asks for the rest, as long as each request brings more bytes.
func (p *Printer) written(ctx context.Context, w io.Writer, task *api.Task, stream string, to int64) error {
	for from := int64(0); from < to; {
		r, err := p.client.Output(ctx, task.ID, stream, api.OutputOptions{Offset: from, Patience: p.timeout, Partial: true})
		if err != nil {
			return err
		}
		n := int64(0)
		if from > 0 {
			err = p.sameAttempt(ctx, task)
		}
		if err == nil {
			n, err = io.Copy(w, io.LimitReader(r, to-from))
		}
		_ = r.Close() // it was only read
		p.truncated[stream] = p.truncated[stream] || r.Truncated()
		if err == nil || cli.IsWriteError(err) || n == 0 {
			return err
		}
		from += n
	}
	return nil
}

// sameAttempt returns an error if the task's attempt has ended, because further output could then belong to another attempt.
func (p *Printer) sameAttempt(ctx context.Context, task *api.Task) error {
	now, err := p.client.Get(ctx, task.ID)
	if err == nil && (now.LastAttempt() > max(1, task.LastAttempt()) || now.State == api.StatePending) {
		return errors.New("the task's attempt ended while its output was read; repeat the command")
	}
	return err
}

type streamWriter struct {
	*Printer
	stream string
}

func (w streamWriter) Write(p []byte) (int, error) { return len(p), w.Printer.Write(w.stream, p) }

// queries matches the escape sequences that a terminal answers.
var queries = lazy.Regexp(`\x1b\[[0-9;?>=]*[nc]`)

// SkipToPrompt skips the output that a task's terminal has shown already. If it were shown again,
// this terminal would answer its escape sequences, and the program would read the answers as
// input. It returns where to attach, and the last line without such sequences.
func (p *Printer) SkipToPrompt(ctx context.Context, task *api.Task) (start attach.Start, prompt []byte, err error) {
	start.Attempt = task.LastAttempt()
	last := &lastLines{n: 1}
	err = p.written(ctx, last, task, api.Stdout, soFar)
	if line, _ := last.text(); last.midLine && len(line) < tailBytes {
		prompt = queries().ReplaceAll(line, nil)
	}
	start.Stdout = last.at
	p.attempt, p.shown[api.Stdout] = start.Attempt, start.Stdout
	return start, prompt, err
}

// askWithin is how long FinalTask waits for a service that has just failed.
const askWithin = 2 * time.Second

// FinalTask returns the record of a task after its event stream has ended. The last argument is the stream's error, or nil. The task may
// have finished despite an error, for example if only its output is unreachable. If it has not, FinalTask returns the error.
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
