package batch

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"ecs/cmd/ecsctl/batch/folder"
	"ecs/cmd/ecsctl/batch/pattern"
	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/progress"
	"ecs/cmd/ecsctl/internal/results"
	"ecs/proto/api"
)

// copier copies the files of --output to this machine, each item's to a place of its own.
type copier struct {
	outputs *results.Outputs
	folders *folder.Set
	input   *input // if this command has read the input; otherwise the results tell what their items were made from

	stale      int // how many files of earlier runs lie among the copied ones
	firstStale string
}

func newCopier(outputs *results.Outputs) *copier {
	return &copier{outputs: outputs, folders: folder.NewSet(outputs.Locals())}
}

// checkInput makes sure that each item of a new batch gets a place of its own.
func (c *copier) checkInput(in *input) error {
	if len(c.folders.Names()) == 0 {
		return nil
	}
	c.input, c.folders.Describe = in, func(index int) string { return in.record(index).String() }
	for i, r := range in.records {
		if _, err := c.folders.Places(i, r.Values); err != nil {
			return err
		}
	}
	return nil
}

// checkResults is checkInput for the items of an existing batch that have ended. The others are checked when they are copied.
func (c *copier) checkResults(ctx context.Context, client *api.Client, b *api.Batch) error {
	for after := 0; len(c.folders.Names()) > 0 && after < ended(b.Counts); {
		page, err := client.BatchResults(ctx, b.ID, api.ResultOptions{After: after, MaxInline: new(api.Size)})
		if err != nil {
			return fmt.Errorf("read the names of the items: %w", err)
		}
		for i := range page.Results {
			if _, err := c.places(&page.Results[i]); err != nil {
				return err
			}
		}
		if page.Next == after { // this control node is behind
			break
		}
		after = page.Next
	}
	return nil
}

// places returns where the files of an item go. A retried item gets the places that it had in the first batch.
func (c *copier) places(r *api.BatchResult) ([]string, error) {
	values := pattern.NewValues(r.Name, r.Cells)
	if c.input != nil && r.OriginalIndex < c.input.count() {
		values = c.input.record(r.OriginalIndex).Values
	} else if r.Name == "" && len(r.Args) == 1 {
		values.Line = r.Args[0]
	}
	return c.folders.Places(r.OriginalIndex, values)
}

// warnOfEarlierResults is for a command that expects its folders to be new.
func (c *copier) warnOfEarlierResults(console *cli.Console) {
	if paths := c.folders.EarlierResults(); len(paths) > 0 {
		console.Say("warning: --output finds earlier results, such as %s, and mixes the new ones with them: files with the same name are replaced, and the others stay",
			cli.Cell(strings.Join(paths, " and ")))
	}
}

// copy copies the files of one item. It returns an error unless all were kept and have arrived.
func (c *copier) copy(ctx context.Context, client *api.Client, r *api.BatchResult, task *api.Task, show progress.Display) error {
	places, err := c.places(r)
	if err != nil {
		return err
	}
	earlier := folder.FilesAt(places)
	err = c.outputs.CopyTo(ctx, client, task, places, func(local string) { delete(earlier, local) }, show)
	for _, name := range slices.Sorted(maps.Keys(earlier)) {
		if c.stale++; c.stale == 1 {
			c.firstStale = name
		}
	}
	return err
}

// warnOfStaleFiles says if the user's folders may have files of an earlier run of the items of a batch.
func (s *session) warnOfStaleFiles(b *api.Batch) {
	switch c := s.how.copier; {
	case c.stale == 1:
		s.screen.say("warning: %s is from an earlier run, and the new run of its item has not replaced it", cli.Cell(c.firstStale))
	case c.stale > 1:
		s.screen.say("warning: %d files, such as %s, are from an earlier run, and the new runs of their items have not replaced them", c.stale, cli.Cell(c.firstStale))
	}
	var flags []string
	for _, kept := range b.Spec.Outputs {
		if !s.how.outputs.CopiesFrom(kept) {
			flags = append(flags, "--output", kept+":DIRECTORY")
		}
	}
	if b.RetryOf != "" && flags != nil {
		s.screen.say("the files of this retry were not copied, so any copies here are still those of the earlier run; to replace them: %s", s.how.command("results", b.ID, flags...))
	}
}
