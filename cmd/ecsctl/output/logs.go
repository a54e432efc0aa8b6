package output

import (
	"context"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// LogsTimeout is how long logs waits for an agent that can't be reached. Unlike run, it can
// simply be repeated.
const LogsTimeout = 3 * time.Second

// PrintLogs prints the last lines of a task's output, and with follow all later ones.
func PrintLogs(ctx context.Context, p *Printer, id string, lines int, follow bool) error {
	task, err := p.client.Get(ctx, id)
	if err != nil {
		return err
	}
	switch {
	case task.Finished():
		p.Timeout = LogsTimeout
	case !follow:
		return printSoFar(ctx, p, task, lines)
	default:
		if err := skipEarlierLines(ctx, p, task, lines); err != nil {
			return err
		}
		lines = AllLines // of those that follow
		err := p.Events(p.client.Events(ctx, id, ""), func(*api.Task) {})
		if cli.IsWriteError(err) {
			return err
		}
		if task, err = FinalTask(ctx, p.client, id, err); err != nil {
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
		p.Incomplete = true
	}
	return nil
}

// printSoFar prints the last lines that an unfinished task has written.
func printSoFar(ctx context.Context, p *Printer, task *api.Task, lines int) error {
	for _, stream := range streams {
		if p.To[stream] == nil {
			continue
		}
		text, err := p.Written(ctx, task, stream)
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
			p.Incomplete = true
		}
	}
	return nil
}
