package batch

import (
	"context"
	"errors"
	"fmt"
	"slices"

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
}

func newCopier(outputs *results.Outputs, replace, keep bool) *copier {
	c := &copier{outputs: outputs, folders: folder.NewSet(outputs.Locals())}
	c.folders.Replace, c.folders.Keep = replace, keep
	return c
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

// checkNewBatch refuses folders that have results, unless they are those of the batch that an idempotency key
// continues. client is nil for a dry run.
func (c *copier) checkNewBatch(ctx context.Context, client *api.Client, key string) error {
	used, err := c.folders.Survey()
	if err != nil || !used || key != "" && client == nil && c.folders.MayContinue(key) {
		return err
	}
	if key == "" || client == nil {
		return c.folders.Admit(folder.Run{})
	}
	found, _, err := list(ctx, client, api.BatchListOptions{}, 1, func(b *api.Batch) bool { return b.IdempotencyKey == key })
	if err != nil {
		return fmt.Errorf("look for the batch that --key continues: %w", err)
	}
	if len(found) == 0 {
		return c.folders.Admit(folder.Run{})
	}
	return c.admit(ctx, client, found[0].ID)
}

// admit refuses folders that have other results than those of a batch, of the batches that it repeats, and of their retries.
func (c *copier) admit(ctx context.Context, client *api.Client, id string) error {
	var run folder.Run
	for id != "" {
		b, err := get(ctx, client, id)
		if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) { // a retry can outlive the first batch
			run.Batches, run.Items = append(run.Batches, id), api.MaxBatchItems
			break
		} else if err != nil {
			return err
		}
		run.Batches, run.Items = slices.Concat(run.Batches, []string{id}, b.Retries), b.Counts.Items
		id = b.RetryOf
	}
	return c.folders.Admit(run)
}

// checkResults is checkNewBatch for an existing batch, and checkInput for its items that have ended. The others are
// checked when they are copied.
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
	if used, err := c.folders.Survey(); !used {
		return err
	}
	return c.admit(ctx, client, b.ID)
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

// copy copies the files of one item. It returns an error unless all were kept and have arrived.
func (c *copier) copy(ctx context.Context, client *api.Client, r *api.BatchResult, task *api.Task, show progress.Display) error {
	places, err := c.places(r)
	if err != nil {
		return err
	}
	return c.folders.Fill(places, r.Task, func(arrived func(local string)) error {
		return c.outputs.CopyTo(ctx, client, task, places, arrived, show)
	})
}

// checkUnmixed fails if files of other runs lie among the copied ones, which can show only after the copy.
func (s *session) checkUnmixed(b *api.Batch) error {
	mixed, err := s.how.copier.folders.Mixed()
	if err != nil || mixed == "" {
		return err
	}
	replacing := *s.how
	replacing.replace = true
	s.screen.say("%s is from another run, and lies among the new results; to delete such files: %s", cli.Cell(mixed), replacing.resultsCommand(b.ID, 0))
	return cli.Exit(cli.ExitFailed, nil)
}

// sayIfNotCopied says if the user's folders may still have the files that a retry was to replace.
func (s *session) sayIfNotCopied(b *api.Batch) {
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
