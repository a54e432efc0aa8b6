package batch

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"ecs/cmd/ecsctl/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// Bounds of the report, whatever the items have printed.
const (
	maxListed = 10      // items in a list
	maxLines  = 3       // of an item's output
	maxLine   = 200     // characters
	endBytes  = 4 << 10 // of a stream, in which lines and hints are looked for
	// hintsWithin is how long the report may wait for the tasks from which it gets hints.
	hintsWithin = 2 * time.Second
)

// report collects what went wrong in a batch.
type report struct {
	failed     examples
	incomplete examples // items that succeeded, but whose output or files are not all here
	cancelled  int
}

// examples counts items, and describes those that come first in the input.
type examples struct {
	count int
	first []example
}

type example struct {
	index  int
	task   string
	text   string // safe for a terminal
	stderr []byte // its end
}

func (r *report) add(it *item) {
	switch {
	case it.Outcome == api.OutcomeCancelled:
		r.cancelled++
	case !it.Succeeded():
		r.failed.add(it)
	case len(it.missing) > 0:
		r.incomplete.add(it)
	}
}

func (e *examples) add(it *item) {
	e.count++
	at, _ := slices.BinarySearchFunc(e.first, it.Index, func(x example, index int) int { return cmp.Compare(x.index, index) })
	if at < maxListed {
		e.first = slices.Insert(e.first, at, example{it.Index, it.Task, describe(it), bytes.Clone(endOf(it.stderr))})
		e.first = e.first[:min(len(e.first), maxListed)]
	}
}

// list returns the descriptions, each after a newline.
func (e *examples) list() (text string) {
	for _, x := range e.first {
		text += "\n" + x.text
	}
	if more := e.count - len(e.first); more > 0 {
		text += fmt.Sprintf("\n  and %d more", more)
	}
	return text
}

// describe returns an indented line that names an item and its end, and further lines with details.
func describe(it *item) string {
	text := "  " + oneLine(cmp.Or(strings.Join(it.Args, " "), fmt.Sprintf("item %d", it.Index)))
	var details []string
	if !it.Succeeded() {
		text += ": " + sentence(ending(it.BatchResult))
		if details = lastLines(it.stderr); len(details) == 0 {
			details = lastLines(it.stdout)
		}
	}
	if it.Task != "" {
		text += " (task " + cli.Cell(it.Task) + ")"
	}
	for _, detail := range details {
		text += "\n    | " + oneLine(detail)
	}
	for _, what := range it.missing[:min(len(it.missing), maxLines)] {
		text += "\n    " + sentence(what)
	}
	return text
}

func oneLine(text string) string {
	return cli.Shorten(cli.Cell(strings.ReplaceAll(text, "\t", " ")), maxLine)
}

// sentence is oneLine for a message, whose remedy is at its end.
func sentence(text string) string { return cli.Shorten(cli.Cell(text), 3*maxLine) }

// ending says how an item has ended.
func ending(r *api.BatchResult) string {
	text := r.Outcome
	if r.Outcome == api.OutcomeExited && r.ExitCode != nil {
		text = fmt.Sprintf("exit code %d", *r.ExitCode)
	}
	if r.Reason != "" {
		text += ": " + hint.WithoutFields(r.Reason)
	}
	return text
}

func endOf(stream []byte) []byte { return stream[max(0, len(stream)-endBytes):] }

// lastLines returns the last lines of a stream that are not empty.
func lastLines(stream []byte) []string {
	lines := strings.FieldsFunc(string(endOf(stream)), func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(l string) bool { return strings.TrimSpace(l) == "" })
	return lines[max(0, len(lines)-maxLines):]
}

// hints returns what the listed failures may have lacked, in terms of flags and without repetitions.
func (r *report) hints(ctx context.Context, client *api.Client) (hints []string) {
	ctx, stop := context.WithTimeout(ctx, hintsWithin)
	defer stop()
	for _, x := range r.failed.first {
		if x.task == "" {
			continue
		}
		task, err := client.Get(ctx, x.task)
		if err != nil {
			continue // the report is useful without hints
		}
		for _, h := range hint.For(task, x.stderr) {
			if text := cli.Printable(h.Why + ": try " + h.Flag); !slices.Contains(hints, text) {
				hints = append(hints, text)
			}
		}
	}
	return hints
}

// missing lists the successful items whose output or files are incomplete. It is empty if there are none.
func (r *report) missing() string {
	if r.incomplete.count == 0 {
		return ""
	}
	return fmt.Sprintf("output or files are missing for %s that succeeded:%s", items(r.incomplete.count), r.incomplete.list())
}

// paragraphs returns the messages of the report. There are none if all went well.
func (r *report) paragraphs(b *api.Batch, hints []string) (all []string) {
	if text := r.missing(); text != "" {
		all = append(all, text)
	}
	if r.failed.count > 0 {
		text := fmt.Sprintf("%d of %s failed:%s", r.failed.count, items(b.Counts.Items), r.failed.list())
		if r.failed.count > maxListed {
			text += fmt.Sprintf("; `ecsctl batch results --failed --json %s` prints them all", b.ID)
		}
		all = append(append(all, text), hints...)
	}
	if r.cancelled > 0 {
		all = append(all, fmt.Sprintf("the cancellation has ended %d of %s", r.cancelled, items(b.Counts.Items)))
	}
	return all
}
