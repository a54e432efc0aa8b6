package batch

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/access"
	"ecs/proto/api"
)

// selection is the batches that an argument stands for. An ID stands for one batch, and a name for the first
// batch of its newest run together with the retries.
type selection struct {
	batches []*api.Batch // oldest first
	byName  bool
}

func (s selection) first() *api.Batch { return s.batches[0] }

func (s selection) last() *api.Batch { return s.batches[len(s.batches)-1] }

// checkCurrent refuses a run that is older than its schedule promises. byID is the command that uses it anyway.
func (s selection) checkCurrent(byID string) error {
	if b := s.first(); b.OutdatedBecause != "" {
		return fmt.Errorf("the newest run of %s is outdated: %s\n(to use it anyway, give its id: %s)", b.Name, b.OutdatedBecause, byID)
	}
	return nil
}

// finder returns the batches that the arguments of a command stand for.
type finder func(ctx context.Context, client *api.Client, args []string) (selection, error)

// takesBatch makes a command take a batch's name, its id, the unique beginning of its id, or --last.
func takesBatch(e *cli.Env, c *cobra.Command) finder {
	last := c.Flags().Bool("last", false, "the latest batch that your key has started, not counting schedules, instead of a name or id")
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.Args = func(c *cobra.Command, args []string) error {
		switch {
		case *last && len(args) > 0:
			return cli.Usagef("--last takes the place of a name or id: leave out %q", args[0])
		case *last:
			return nil
		case len(args) == 1 && args[0] == "":
			return cli.Usagef("the batch's name or id is empty")
		}
		return cli.ExactlyOne("a batch's name or id")(c, args)
	}
	return func(ctx context.Context, client *api.Client, args []string) (_ selection, err error) {
		var b *api.Batch
		switch {
		case *last:
			b, err = findLast(ctx, e, client)
		case api.CheckName(args[0]) == nil:
			return findByName(ctx, e, client, args[0])
		default:
			b, err = findByID(ctx, client, strings.ToLower(args[0]))
		}
		return selection{batches: []*api.Batch{b}}, err
	}
}

// changesBatch is takesBatch for a command that changes, retries or deletes a batch. It refuses a name by which the
// caller may mean another batch.
func changesBatch(e *cli.Env, c *cobra.Command) finder {
	find := takesBatch(e, c)
	return func(ctx context.Context, client *api.Client, args []string) (selection, error) {
		found, err := find(ctx, client, args)
		if err == nil && found.first().AmbiguousBecause != "" {
			return selection{}, errors.New(found.first().AmbiguousBecause)
		}
		return found, err
	}
}

func isColleagues(b *api.Batch, client *api.Client) bool {
	return b.SubmittedBy != "" && !access.SameHolder(b.SubmittedBy, client.KeyID())
}

// origin says which batch a command has taken.
func origin(b *api.Batch, client *api.Client) string {
	text := "batch " + b.ID + ", submitted " + cli.When(b.SubmittedAt, time.Now())
	if b.Scheduled {
		text += " by its schedule"
	}
	if isColleagues(b, client) {
		text += " by the key " + b.SubmittedBy
	}
	if !b.CatchUpAt.IsZero() {
		text += ", for " + cli.When(b.CatchUpAt, time.Now())
	}
	return cli.Cell(text)
}

func findLast(ctx context.Context, e *cli.Env, client *api.Client) (*api.Batch, error) {
	newest, _, err := list(ctx, client, api.BatchListOptions{}, 1, func(b *api.Batch) bool { return !b.Scheduled && !isColleagues(b, client) })
	switch {
	case err != nil:
		return nil, fmt.Errorf("look for your latest batch: %w", err)
	case len(newest) == 0:
		return nil, errors.New("you have no batch yet: --last leaves out those of other keys and of schedules, so give a name or id from `ecsctl batch ls`")
	}
	e.Say("--last is %s", origin(&newest[0], client))
	return get(ctx, client, newest[0].ID)
}

func findByName(ctx context.Context, e *cli.Env, client *api.Client, name string) (selection, error) {
	first, err := get(ctx, client, name)
	if err != nil {
		return selection{}, cli.WithListHint(err, cli.ListsBatches)
	}
	found, err := withRetries(ctx, client, first)
	if err != nil {
		return selection{}, err
	}
	s := selection{found, true}
	if e.Say("%s is %s", name, origin(first, client)); len(found) > 1 {
		e.Say("its last retry is %s", origin(s.last(), client))
	}
	return s, nil
}

// withRetries returns a batch followed by its retries.
func withRetries(ctx context.Context, client *api.Client, first *api.Batch) ([]*api.Batch, error) {
	all := []*api.Batch{first}
	for _, id := range first.Retries {
		retry, err := get(ctx, client, id)
		if err != nil {
			return nil, err
		}
		all = append(all, retry)
	}
	return all, nil
}

// get returns a batch with the fields that lists leave out.
func get(ctx context.Context, client *api.Client, ref string) (*api.Batch, error) {
	b, err := client.Batch(ctx, ref, 0)
	if err != nil {
		return nil, fmt.Errorf("look for batch %s: %w", ref, err)
	}
	return b, nil
}

// findByID tries ref as an id, and then as the beginning of one.
func findByID(ctx context.Context, client *api.Client, ref string) (*api.Batch, error) {
	b, err := client.Batch(ctx, ref, 0)
	if err == nil {
		return b, nil
	}
	var found []api.Batch
	if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
		found, _, err = list(ctx, client, api.BatchListOptions{}, 2, func(b *api.Batch) bool {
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
	return get(ctx, client, found[0].ID)
}

// list returns the newest batches that o selects, and whether there are more than limit. keep may be nil.
func list(ctx context.Context, client *api.Client, o api.BatchListOptions, limit int, keep func(*api.Batch) bool) (found []api.Batch, more bool, err error) {
	found = []api.Batch{}
	for {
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
