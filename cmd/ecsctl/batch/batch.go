// Package batch is `ecsctl batch`: it runs one command for each line of an input, prints the
// items' output in the order of that input, and lists, repeats, cancels and deletes batches.
package batch

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

// Command is `ecsctl batch`.
func Command(e *cli.Env) *cobra.Command {
	return cli.Group("batch", "Run one command for each line of a file, and manage such batches",
		runCommand(e), listCommand(e), showCommand(e), resultsCommand(e), retryCommand(e), cancelCommand(e), removeCommand(e))
}

// finder returns the batch that the arguments of a command stand for.
type finder func(ctx context.Context, client *api.Client, args []string) (*api.Batch, error)

// takesBatch makes a command take one batch: by id, by the unique beginning of one, or with --last
// the newest.
func takesBatch(c *cobra.Command) finder {
	last := c.Flags().Bool("last", false, "the latest of your batches, instead of an id")
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case *last && len(args) > 0:
			return cli.Usagef("--last takes the place of an id: leave out %q", args[0])
		case *last:
			return nil
		case len(args) == 1 && args[0] == "":
			return cli.Usagef("the batch's id is empty")
		}
		return cli.ExactlyOne("a batch's id")(c, args)
	}
	return func(ctx context.Context, client *api.Client, args []string) (*api.Batch, error) {
		if !*last {
			return find(ctx, client, strings.ToLower(args[0]))
		}
		newest, _, err := list(ctx, client, "", 1, nil)
		switch {
		case err != nil:
			return nil, fmt.Errorf("look for your latest batch: %w", err)
		case len(newest) == 0:
			return nil, errors.New("you have no batch yet")
		}
		return &newest[0], nil
	}
}

// find tries ref as an id, and then as the beginning of one.
func find(ctx context.Context, client *api.Client, ref string) (*api.Batch, error) {
	b, err := client.Batch(ctx, ref, 0)
	if err == nil {
		return b, nil
	}
	var found []api.Batch
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		found, _, err = list(ctx, client, "", 2, func(b *api.Batch) bool {
			return strings.HasPrefix(b.ID, ref) || strings.HasPrefix(ref, b.ID+"-")
		})
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("look for batch %s: %w", ref, err)
	case len(found) == 0:
		return nil, cli.UnknownName(fmt.Errorf("you have no batch %s", ref), cli.ListsBatches)
	case len(found) > 1:
		return nil, cli.Usagef("%s is the beginning of several ids, such as %s and %s: add characters", ref, found[0].ID, found[1].ID)
	case len(ref) > len(found[0].ID):
		return nil, cli.Usagef("%s is the task of one item: use `ecsctl tasks` for it, or name its batch, %s", ref, found[0].ID)
	}
	return &found[0], nil
}

// list returns the newest batches of an owner, and whether there are more than limit. keep may be nil.
func list(ctx context.Context, client *api.Client, owner string, limit int, keep func(*api.Batch) bool) (found []api.Batch, more bool, err error) {
	found = []api.Batch{}
	for o := (api.BatchListOptions{Owner: owner}); ; {
		page, err := client.Batches(ctx, o)
		if err != nil {
			return nil, false, err
		}
		for _, b := range page.Batches {
			if keep != nil && !keep(&b) {
				continue
			}
			if len(found) == limit {
				return found, true, nil
			}
			found = append(found, b)
		}
		if o.Cursor = page.Next; page.Next == "" {
			return found, false, nil
		}
	}
}

// ended returns how many items have their result.
func ended(c api.BatchCounts) int { return c.Succeeded + c.Failed + c.Cancelled }

// items writes a number of items.
func items(n int) string { return cli.Count(n, "item") }
