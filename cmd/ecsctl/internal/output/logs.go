package output

import (
	"cmp"
	"context"
	"io"
	"slices"
	"time"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// logsTimeout is how long `ecsctl logs` waits for an unreachable agent. It is short because, unlike `ecsctl run`, the command can simply be
// repeated.
const logsTimeout = 3 * time.Second

// LogsOptions say which part of a task's output Logs prints.
type LogsOptions struct {
	Stream  string // empty: both
	Lines   int    // how many of the last lines, or AllLines
	Attempt int    // 0: the last one
	Follow  bool   // also all later output
	Earlier bool   // first the output of the attempts that were retried
}

// Logs prints a task's output.
func (p *Printer) Logs(ctx context.Context, id string, o LogsOptions) error {
	if o.Stream != "" {
		p.to = map[string]io.Writer{o.Stream: p.to[o.Stream]}
	}
	lines := o.Lines
	task, err := p.client.Get(ctx, id)
	if err != nil {
		return err
	}
	subject := "the task"
	if o.Attempt > 0 {
		subject = "the attempt"
		if task, err = task.OfAttempt(o.Attempt); err != nil {
			return cli.WithListHint(err, "`ecsctl tasks show "+id+"` lists them")
		}
	}
	if o.Earlier {
		incomplete, err := p.printEarlier(ctx, task, lines)
		if err != nil {
			return err
		}
		defer func() { p.incomplete = p.incomplete || incomplete }()
	} else if o.Attempt == 0 && !o.Follow {
		p.pointToEarlierOutput(task)
	}
	switch {
	case task.Finished():
		p.timeout = logsTimeout
	case !o.Follow:
		p.timeout = logsTimeout
		p.Begin(task.ID, task.LastAttempt())
		return p.printSoFar(ctx, task, lines)
	default:
		if err := p.skipEarlierLines(ctx, task, lines); err != nil {
			return err
		}
		lines = AllLines // the earlier lines are skipped already
		err := p.Events(id, p.client.Events(ctx, id, ""), func(t *api.Task) { p.image(id, t.ImageProgress) })
		p.image(id, nil)
		if cli.IsWriteError(err) {
			return err
		}
		if task, err = p.FinalTask(ctx, id, err); err != nil {
			return err
		}
	}
	if err := p.Rest(ctx, task, lines); err != nil {
		return err
	}
	if task.Outcome != api.OutcomeExited {
		// The program could not say so.
		p.say("%s ended as %s: %s", subject, cli.Cell(task.Outcome), cli.Printable(hint.WithoutFields(task.Reason)))
	}
	if task.Outcome == api.OutcomeNodeLost {
		p.say("output that had not been read by then was lost with the node")
		p.incomplete = true
	}
	return nil
}

// printEarlier prints the recorded output of the attempts that were retried, and reports whether a part of it is missing.
func (p *Printer) printEarlier(ctx context.Context, task *api.Task, lines int) (incomplete bool, err error) {
	for _, a := range task.Attempts {
		if a.Stdout == nil {
			continue
		}
		earlier, err := task.OfAttempt(a.Number)
		if err != nil {
			return false, err
		}
		if err := p.Rest(ctx, earlier, lines); err != nil {
			return false, err
		}
		incomplete = incomplete || p.incomplete
	}
	return incomplete, nil
}

// pointToEarlierOutput names the last attempt with output, if the task waits for a retry or has ended without one. It says
// nothing about a program that has run, because scripts may compare that program's stderr.
func (p *Printer) pointToEarlierOutput(task *api.Task) {
	wrote := func(stdout, stderr *api.Stream) bool {
		return stdout != nil && stderr != nil && stdout.Bytes+stderr.Bytes > 0
	}
	endedEmpty := task.Finished() && task.Outcome != api.OutcomeExited && !wrote(task.Stdout, task.Stderr)
	if task.State != api.StatePending && !endedEmpty {
		return
	}
	for _, a := range slices.Backward(task.Attempts) {
		if wrote(a.Stdout, a.Stderr) {
			p.say("the task has no output now; --attempt %d prints that of an earlier attempt", a.Number)
			return
		}
	}
}

// printSoFar prints the last lines that an unfinished task has written.
func (p *Printer) printSoFar(ctx context.Context, task *api.Task, lines int) error {
	if task.State == api.StatePending {
		return nil
	}
	for _, stream := range streams {
		if p.to[stream] == nil {
			continue
		}
		if err := p.printWritten(ctx, task, stream, lines); err != nil {
			return err
		}
		if task.Spec.MaxOutput > 0 && p.shown[stream] >= int64(task.Spec.MaxOutput) {
			p.say("%s has reached the %s that the task keeps, so newer output is missing here; %s", stream, task.Spec.MaxOutput, keepMore)
			p.incomplete = true
		} else if p.truncated[stream] {
			p.say("the task's node has only the first %s of %s, so newer output is missing here; try again when the task has finished",
				cli.BytesText(p.shown[stream]), stream)
			p.incomplete = true
		}
	}
	return nil
}

// printWritten is printSoFar for one stream. After an error it prints what has arrived.
func (p *Printer) printWritten(ctx context.Context, task *api.Task, stream string, lines int) error {
	if lines < 0 {
		return progress.Copy(p.displayFor(stream), "receiving "+stream, 0, streamWriter{p, stream}, func(w io.Writer) error {
			return p.written(ctx, w, task, stream, soFar)
		})
	}
	last := &lastLines{n: lines}
	err := p.written(ctx, last, task, stream, soFar)
	p.shown[stream] = last.start()
	if text, ok := last.text(); ok || err != nil {
		return cmp.Or(p.Write(stream, text), err)
	}
	// The lines are too long for memory, so they are read again.
	if err := p.sameAttempt(ctx, task); err != nil {
		return err
	}
	return p.written(ctx, &rereader{streamWriter: streamWriter{p, stream}}, task, stream, last.at)
}

// rereader gets a stream from its beginning, and prints what has not been printed or skipped.
type rereader struct {
	streamWriter
	at int64
}

// Write implements io.Writer.
func (r *rereader) Write(p []byte) (int, error) {
	err := r.writeAt(r.stream, r.at, p)
	r.at += int64(len(p))
	return len(p), err
}

// AllLines, as a number of lines, means the whole output.
const AllLines = -1

// skipEarlierLines makes a printer begin with the last n lines of each stream of an unfinished task.
func (p *Printer) skipEarlierLines(ctx context.Context, task *api.Task, n int) error {
	if n < 0 || task.State == api.StatePending {
		return nil
	}
	p.Begin(task.ID, task.LastAttempt())
	for stream := range p.to {
		last := &lastLines{n: n}
		if err := p.written(ctx, last, task, stream, soFar); err != nil {
			return err
		}
		p.shown[stream] = last.start()
	}
	return nil
}
