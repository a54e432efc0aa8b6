package batch

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func removeCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "rm NAME|ID...",
		Short: "Delete finished batches with their results and files",
		Long: `Delete finished batches with their results and files, and print their ids. This frees their
stored bytes and their idempotency keys. A NAME stands for its newest run with all retries.
An ID stands for one batch, whose retries remain.`,
		Example: "  ecsctl batch rm 01j8zk5m7q\n  ecsctl batch rm --last",
	}
	find := changesBatch(e, c)
	checkOne := c.Args
	c.Args = func(c *cobra.Command, args []string) error {
		for _, one := range oneByOne(args) {
			if err := checkOne(c, one); err != nil {
				return err
			}
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		var faults []error
		for i, one := range oneByOne(args) {
			found, err := find(ctx, client, one)
			if err == nil && len(found.batches) > 0 {
				err = checkNothingRunsTwice(ctx, client, found.batches[0], args)
			}
			if err == nil {
				err = remove(ctx, e, client, found.batches)
			}
			faults = append(faults, err)
			if i < len(args)-1 && (ctx.Err() != nil || clusterFails(err)) {
				return errors.Join(append(faults, fmt.Errorf("the batches after %s were not deleted", one[0]))...)
			}
		}
		return errors.Join(faults...)
	})
}

// oneByOne returns the arguments that a command for one batch would get for each of several. With --last it gets none.
func oneByOne(args []string) [][]string {
	if len(args) == 0 {
		return [][]string{nil}
	}
	return slices.Collect(slices.Chunk(args, 1))
}

// clusterFails reports whether a request about another batch would fail in the same way.
func clusterFails(err error) bool {
	refusal, refused := errors.AsType[*api.Problem](err)
	_, unreachable := errors.AsType[*url.Error](err)
	return unreachable || refused && refusal.Status >= http.StatusInternalServerError
}

// checkNothingRunsTwice refuses to delete a retry that alone records the success of items that may run at most once. That
// record is needed while an earlier batch can be retried, unless args deletes that batch too.
func checkNothingRunsTwice(ctx context.Context, client *api.Client, retry *api.Batch, args []string) error {
	if retry.Counts.Succeeded == 0 || !retry.Finished() {
		return nil
	}
	for id := retry.RetryOf; id != ""; {
		earlier, err := client.Batch(ctx, id, 0)
		if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return nil
		}
		if err != nil {
			return err
		}
		if earlier.Spec.Delivery == api.DeliveryAtMostOnce && !slices.Contains(args, id) {
			return fmt.Errorf("batch %s has --at-most-once, but without its retry %s, another retry would run successful items "+
				"a second time: delete it first, with `ecsctl batch rm %[1]s`", id, retry.ID)
		}
		id = earlier.RetryOf
	}
	return nil
}

// remove deletes the first of the batches last, so that a repeated command still finds the rest by their name.
func remove(ctx context.Context, e *cli.Env, client *api.Client, batches []*api.Batch) error {
	for _, b := range batches {
		if !b.Finished() {
			return fmt.Errorf("batch %s has not finished: end it with `ecsctl batch cancel %[1]s` first", b.ID)
		}
	}
	for _, b := range slices.Backward(batches) {
		err := client.DeleteBatch(ctx, b.ID)
		if errors.Is(err, &api.Problem{Code: api.CodeNotAllowed}) {
			err = errors.New("this control node is too old to delete batches: upgrade it")
		}
		if err != nil {
			return fmt.Errorf("delete batch %s: %w", b.ID, err)
		}
		if _, err := fmt.Fprintln(e.Stdout, cli.Cell(b.ID)); err != nil {
			return err
		}
	}
	return nil
}
