package batch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/task/hint"
	"ecs/proto/api"
)

// Bounds of the report, whatever the items have printed.
const (
	maxListed = 10      // groups of items in a list
	maxLines  = 3       // of an item's output
	maxLine   = 200     // characters
	endBytes  = 4 << 10 // of a stream, in which lines and hints are looked for
)

// describe returns an indented line that names an item and its end, and further lines with details.
func describe(it *item) string {
	text := "  " + oneLine(it.name())
	if !it.Succeeded() {
		text += ": " + sentence(ending(it.BatchResult))
		if it.Reason != "" {
			text += ": " + sentence(hint.WithoutFields(it.Reason))
		}
	}
	if it.Task != "" {
		text += " (task " + cli.Cell(it.Task) + ")"
	}
	for _, detail := range it.lastWords() {
		text += "\n    | " + oneLine(detail)
	}
	for _, what := range atMost(it.missing, maxLines) {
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
	if r.Outcome == api.OutcomeExited && r.ExitCode != nil {
		return fmt.Sprintf("exit code %d", *r.ExitCode)
	}
	return r.Outcome
}

// name returns the input that an item was made from. It is not safe for a terminal.
func (it *item) name() string {
	return cmp.Or(it.Name, strings.Join(it.Args, " "), fmt.Sprintf("item %d", it.OriginalIndex))
}

// lastWords returns the lines of output that are most likely to say why an item has failed.
func (it *item) lastWords() []string {
	if it.Succeeded() {
		return nil
	}
	if lines := lastLines(it.stderr); len(lines) > 0 {
		return lines
	}
	return lastLines(it.stdout)
}

func endOf(stream []byte) []byte { return stream[max(0, len(stream)-endBytes):] }

// lastLines returns the last lines of a stream that are not empty.
func lastLines(stream []byte) []string {
	lines := strings.FieldsFunc(string(endOf(stream)), func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(l string) bool { return strings.TrimSpace(l) == "" })
	return lines[max(0, len(lines)-maxLines):]
}
