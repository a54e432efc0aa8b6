package batch

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/run"
	"ecs/proto/api"
)

func retryCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "retry NAME|ID",
		Short: "Run the items of a finished batch again that failed or were cancelled",
		Long: `Run the items of a finished batch again that failed or were cancelled. They become a new
batch with the same command, flags and files, which this command follows as ecsctl batch
run does. Items that succeeded run again only if the cluster no longer has their results.
A NAME continues from the last retry of its newest run. If there is nothing to retry, the
command prints nothing on stdout, and succeeds. It fails while another retry is unfinished.

Flags change the new batch's image, files, variables, hosts, limits and pace. Whatever you
leave out stays as it was. Afterwards, ecsctl batch results with the NAME or with --retries
prints the output of all items once, in the order of the input.`,
		Example: "  ecsctl batch retry 01j8zk5m7q\n  ecsctl batch retry prices --file job.sh:/job.sh --memory 1g\n  ecsctl batch retry --last --image my/report:8 --timeout 1h",
	}
	find, how := changesBatch(e, c), declarePrinting(c.Flags())
	how.declareCopies(c.Flags())
	detach := c.Flags().BoolP("detach", "d", false, "print the new batch's id and exit")
	key := c.Flags().String("key", "", "idempotency `KEY`: a repeated command with it continues the same new batch")
	changes, pace := run.NewChanges(c.Flags()), declarePace(c.Flags())
	failedOnly := c.Flags().Bool("failed-only", false, "leave out the items that succeeded, even if the cluster no longer has their results")
	c.PreRunE = func(*cobra.Command, []string) error {
		return cmp.Or(pace.check(c.Flags()), how.check(*detach))
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		found, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		old := found.last()
		if err := found.checkCurrent(how.retryCommand(old.ID)); err != nil {
			return err
		}
		if err := how.checkKept(old); err != nil {
			return err
		}
		if err := how.copier.checkResults(ctx, client, old); err != nil {
			return err
		}
		id := old.ID
		for _, b := range found.batches {
			if (found.byName || len(args) == 0) && *key != "" && b.IdempotencyKey == *key && b.RetryOf != "" {
				id = b.RetryOf // the command is repeated, and has found the batch that it has made
			}
		}
		request, err := changes.Request(ctx, e, &old.Spec)
		if err != nil {
			return err
		}
		request.Parallel, request.Rate, request.Halt, request.FailedOnly = pace.parallel, pace.rate, pace.halt, *failedOnly
		if c.Flags().Changed("halt") && pace.halt == nil {
			request.Halt = &api.BatchHalt{Percent: 100} // without a rule the earlier one would stay, and this one cancels nothing
		}
		err = start(ctx, e, client, how, *detach, *key, uploads{}, func(ctx context.Context) (*api.Batch, error) {
			b, err := client.RetryBatchWith(ctx, id, request, *key)
			if err != nil {
				return nil, run.ByFlags(err)
			}
			if gone := b.Counts.Items - old.Counts.Failed - old.Counts.Cancelled; gone > 0 && id == old.ID && old.ResultsGone > 0 {
				e.Say("this retry includes %s that had succeeded, but whose results the cluster no longer has; --failed-only leaves such items out", items(gone))
			}
			return b, nil
		})
		refusal, refused := errors.AsType[*api.Problem](err)
		if !refused || refusal.Code != api.CodeNothingToRetry {
			return err
		}
		id = cmp.Or(refusal.Batch, id) // another retry may have continued the batch
		// The cluster has the same refusal for a batch that is unfinished or lacks its files.
		if hasSucceeded(ctx, client, id) {
			e.Say("there is nothing to retry, because no item of batch %s has failed", id)
			return nil
		}
		return err
	})
}

// hasSucceeded reports whether a batch is known to have finished with nothing but successful items.
func hasSucceeded(ctx context.Context, client *api.Client, id string) bool {
	b, err := client.Batch(ctx, id, 0)
	return err == nil && b.Finished() && b.Counts.Succeeded == b.Counts.Items
}
