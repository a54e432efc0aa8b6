package output

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// logsTimeout is how long logs waits for an agent that can't be reached. Unlike run, it can
// simply be repeated.
const logsTimeout = 3 * time.Second

// Logs prints the last lines of a task's output, and with follow all later ones. If only is not
// empty, it prints only that stream.
func (p *Printer) Logs(ctx context.Context, id, only string, lines int, follow bool) error {
	if only != "" {
		p.to = map[string]io.Writer{only: p.to[only]}
	}
	task, err := p.client.Get(ctx, id)
	if err != nil {
		return err
	}
	switch {
	case task.Finished():
		p.timeout = logsTimeout
	case !follow:
		p.timeout = logsTimeout
		return p.printSoFar(ctx, task, lines)
	default:
		if err := p.skipEarlierLines(ctx, task, lines); err != nil {
			return err
		}
		lines = AllLines // the earlier lines are skipped already
		err := p.Events(p.client.Events(ctx, id, ""), func(*api.Task) {})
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
		p.say("the task ended as %s: %s", cli.Cell(task.Outcome), cli.Printable(hint.WithoutFields(task.Reason))) // the program could not say so
	}
	if task.Outcome == api.OutcomeNodeLost {
		p.say("output that had not been read by then was lost with the node")
		p.incomplete = true
	}
	return nil
}

// printSoFar prints the last lines that an unfinished task has written.
func (p *Printer) printSoFar(ctx context.Context, task *api.Task, lines int) error {
	for _, stream := range streams {
		if p.to[stream] == nil {
			continue
		}
		text, err := p.written(ctx, task, stream)
		full := task.Spec.MaxOutput > 0 && len(text) >= int(task.Spec.MaxOutput)
		if lines >= 0 {
			text = endOf(text, lines)
		}
		if err := p.Write(stream, text); err != nil {
			return err
		}
		if err != nil {
			return err
		}
		if full {
			p.say("%s has reached the %s that the task keeps, so newer output is missing here; use --max-output to keep more, at most 64MiB", stream, task.Spec.MaxOutput)
			p.incomplete = true
		}
	}
	return nil
}

// AllLines, as a number of lines, means the whole output.
const AllLines = -1

// endOf returns the last n lines of text. The last line need not end with a newline.
func endOf(text []byte, n int) []byte {
	end := len(bytes.TrimSuffix(text, []byte("\n")))
	for ; n > 0 && end >= 0; n-- {
		end = bytes.LastIndexByte(text[:end], '\n')
	}
	return text[min(end+1, len(text)):]
}

// lastLinesAt returns the offset of a stream's last n lines. head is the beginning of the stream, and
// end is its part from the offset endsAt on. The lines may be on both sides of a gap between the two.
func lastLinesAt(head, end []byte, endsAt int64, n int) int64 {
	if last := endOf(end, n); n == 0 || len(last) < len(end) {
		return endsAt + int64(len(end)-len(last))
	}
	text := slices.Concat(head[:min(int64(len(head)), endsAt)], end)
	return int64(len(text) - len(endOf(text, n)))
}

// skipEarlierLines makes a printer begin with the last n lines of each stream of an unfinished task.
func (p *Printer) skipEarlierLines(ctx context.Context, task *api.Task, n int) error {
	if n < 0 {
		return nil
	}
	p.attempt = len(task.Attempts)
	for stream := range p.to {
		text, err := p.written(ctx, task, stream)
		if err != nil {
			return err
		}
		p.shown[stream] = int64(len(text) - len(endOf(text, n)))
	}
	return nil
}
