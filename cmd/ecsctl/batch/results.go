package batch

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func resultsCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "results NAME|ID",
		Short: "Print the output of a batch's items, and wait for those that have not ended",
		Long: `Print the output of a batch's items as ecsctl batch run does, and wait for those that have
not ended. The status is 0 only if every item succeeded and all requested output and
files have arrived. Ctrl-C ends only this command; the batch continues.

With --retries, an item that ecsctl batch retry has run again gets its newest successful
result, or else its newest one. You may name the first batch or any of its retries.
A NAME stands for the newest run of that name, and implies --retries, as --csv does.`,
		Example: "  ecsctl batch results 01j8zk5m7q\n  ecsctl batch results --csv --fields price,title prices\n  ecsctl batch results --last --failed --json\n  ecsctl batch results --output /out:./reports 01j8zk5m7q",
	}
	find, how := takesBatch(e, c), declarePrinting(c.Flags())
	how.declareCSV("")
	how.declareCopies(c.Flags())
	c.Flags().BoolVar(&how.failed, "failed", false, "print only the items that failed or were cancelled, in the order of their ends")
	c.Flags().BoolVar(&how.retries, "retries", false, "print every item of the first batch once, with the result that it has after all retries")
	c.Flags().IntVar(&how.skip, "skip", 0, "leave out the first `N` items that would be printed, to continue a command that was interrupted and had the same flags")
	c.PreRunE = func(*cobra.Command, []string) error { return how.check(false) }
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		found, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		b := found.first()
		how.retries = how.retries || found.byName
		if err := found.checkCurrent(how.resultsCommand(b.ID, how.skip)); err != nil {
			return err
		}
		if b.OwnUnfinished != "" {
			e.SayWarning(fmt.Sprintf("these are not the results of your unfinished batch of that name; "+
				"`ecsctl batch results %s` waits for that one", b.OwnUnfinished))
		}
		s := newSession(e, client, how)
		if how.retries {
			if last := found.last(); last.RetryOf != "" && !last.Finished() {
				s.awaited = last
				e.Say("the output begins when the retry %s has finished", last.ID)
			}
			if b, err = firstBatch(ctx, client, b); err != nil {
				return err
			}
		}
		if err := how.checkKept(b); err != nil {
			return err
		}
		if err := how.copier.checkResults(ctx, client, b); err != nil {
			return err
		}
		if err := how.copier.folders.Create(); err != nil {
			return err
		}
		if err := how.copier.folders.Begin(b.ID, b.IdempotencyKey); err != nil {
			return err
		}
		return s.follow(ctx, b)
	})
}

// firstBatch returns the batch with which a chain of retries has begun.
func firstBatch(ctx context.Context, client *api.Client, b *api.Batch) (*api.Batch, error) {
	for b.RetryOf != "" {
		earlier, err := client.Batch(ctx, b.RetryOf, 0)
		if errors.Is(err, &api.Problem{Code: api.CodeNotFound}) {
			return nil, fmt.Errorf("batch %s is a retry of %s, which has expired or was deleted: leave out --retries and --csv to print only the items of the retry", b.ID, b.RetryOf)
		} else if err != nil {
			return nil, fmt.Errorf("look for batch %s: %w", b.RetryOf, err)
		}
		b = earlier
	}
	return b, nil
}
