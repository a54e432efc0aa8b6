package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// logsTimeout is how long logs waits for an agent that can't be reached. Unlike run, it can
// simply be repeated.
const logsTimeout = 3 * time.Second

func (a *app) tasksLogs() *cobra.Command {
	var follow bool
	var only string
	var lines int
	c := &cobra.Command{Use: "logs ID", Short: "Print a task's output: its stdout on stdout, its stderr on stderr",
		Long: "Print a task's output: its stdout on stdout, its stderr on stderr. If a part of it was not kept or\n" +
			"can't be reached, the command prints the rest, says what is missing, and exits with 1."}
	find := a.takesTasks(c, true)
	c.Flags().BoolVarP(&follow, "follow", "f", false, "follow the output until the task has finished")
	c.Flags().StringVar(&only, "stream", "", "only `STREAM`: stdout or stderr")
	c.Flags().IntVarP(&lines, "tail", "n", allLines, "only the last `N` lines of each stream; -1: all")
	c.RunE = func(c *cobra.Command, args []string) error {
		if only != "" && only != api.Stdout && only != api.Stderr {
			return usage("--stream %q: want %s or %s", only, api.Stdout, api.Stderr)
		}
		client, err := a.client()
		if err != nil {
			return err
		}
		defer client.Close()
		ids, err := find(c.Context(), client, args)
		if err != nil {
			return err
		}
		p := a.newPrinter(client)
		if only != "" {
			p.to = map[string]io.Writer{only: p.to[only]}
		}
		if !follow {
			p.timeout = logsTimeout
		}
		if err := printLogs(c.Context(), &p, ids[0], lines, follow); err != nil {
			return fmt.Errorf("output of task %s: %w", ids[0], named(err, listsTasks))
		}
		if p.incomplete {
			return &exitError{status: exitFailed}
		}
		return nil
	}
	return c
}

// printLogs prints the last lines of a task's output, and with follow all later ones.
func printLogs(ctx context.Context, p *printer, id string, lines int, follow bool) error {
	task, err := p.client.Get(ctx, id)
	if err != nil {
		return err
	}
	switch {
	case task.Finished():
		p.timeout = logsTimeout
	case !follow:
		return printSoFar(ctx, p, task, lines)
	default:
		if err := skipEarlierLines(ctx, p, task, lines); err != nil {
			return err
		}
		lines = allLines // of those that follow
		err := p.events(p.client.Events(ctx, id, ""), func(*api.Task) {})
		if unwritable(err) {
			return err
		}
		if task, err = finalTask(ctx, p.client, id, err); err != nil {
			return err
		}
	}
	if err := p.rest(ctx, task, lines); err != nil {
		return err
	}
	if task.Outcome != api.OutcomeExited {
		p.say("the task ended as %s: %s", cell(task.Outcome), printable(hint.WithoutFields(task.Reason))) // the program could not say so
	}
	if task.Outcome == api.OutcomeNodeLost {
		p.say("output that had not been read by then was lost with the node")
		p.incomplete = true
	}
	return nil
}

// printSoFar prints the last lines that an unfinished task has written.
func printSoFar(ctx context.Context, p *printer, task *api.Task, lines int) error {
	for _, stream := range streams {
		if p.to[stream] == nil {
			continue
		}
		text, err := p.written(ctx, task, stream)
		full := task.Spec.MaxOutput > 0 && len(text) >= int(task.Spec.MaxOutput)
		if lines >= 0 {
			text = endOf(text, lines)
		}
		if err := p.write(stream, text); err != nil {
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
