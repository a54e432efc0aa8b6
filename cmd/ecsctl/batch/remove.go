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
	find := takesBatch(e, c)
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
