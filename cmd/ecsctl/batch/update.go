package batch

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func updateCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "update NAME|ID",
		Short: "Change how fast the items of a running batch start",
		Long: `Change how fast the items of a running batch start. Running items continue, even if they
are more than --parallel allows. Whatever you leave out stays as it was.`,
		Example: "  ecsctl batch update prices --parallel 2 --rate 30/m\n  ecsctl batch update --last --rate none",
	}
	var change api.BatchUpdate
	c.Flags().IntVar(&change.Parallel, "parallel", 0, parallelUsage)
	c.Flags().Func("rate", rateUsage+`; "none" removes the limit`, func(text string) (err error) {
		change.Rate = new(float64)
		if text == "none" {
			return nil
		}
		if *change.Rate, err = parseRate(text); err != nil {
			return fmt.Errorf("%w, or none", err)
		}
		return nil
	})
	c.PreRunE = func(*cobra.Command, []string) error {
		if change.Rate == nil && !c.Flags().Changed("parallel") {
			return cli.Usagef("there is nothing to change: give --parallel or --rate")
		}
		return (&pace{parallel: change.Parallel}).check(c.Flags())
	}
	return updating(e, c, &change)
}

func pauseCommand(e *cli.Env) *cobra.Command {
	return updating(e, &cobra.Command{
		Use:   "pause NAME|ID",
		Short: "Start no more items of a batch until it is resumed",
		Long: `Start no more items of a batch, and no automatic retries, until ecsctl batch resume.
Running programs continue to their end. An item that is still getting its image or its
files gives its node back, and waits without using up a retry or a timeout.`,
		Example: "  ecsctl batch pause prices",
	}, &api.BatchUpdate{Paused: new(true)})
}

func resumeCommand(e *cli.Env) *cobra.Command {
	return updating(e, &cobra.Command{
		Use:     "resume NAME|ID",
		Short:   "Continue a paused batch",
		Example: "  ecsctl batch resume prices",
	}, &api.BatchUpdate{Paused: new(false)})
}

// updating makes the command c send change to each unfinished batch that its argument names, and returns c.
func updating(e *cli.Env, c *cobra.Command, change *api.BatchUpdate) *cobra.Command {
	find := changesBatch(e, c)
	return cli.Show(e, c, func(ctx context.Context, client *api.Client, args []string) (b *api.Batch, _ error) {
		found, err := find(ctx, client, args)
		if err != nil {
			return nil, err
		}
		targets := slices.DeleteFunc(slices.Clone(found.batches), (*api.Batch).Finished)
		if len(targets) == 0 {
			targets = append(targets, found.last()) // the cluster says why it is too late
		}
		for _, old := range targets {
			if b, err = client.UpdateBatch(ctx, old.ID, *change); err != nil {
				return nil, fmt.Errorf("%s batch %s: %w", c.Name(), old.ID, err)
			}
			if b.Warning != "" {
				e.Say("note: %s", cli.Printable(b.Warning))
			}
		}
		return b, nil
	}, func(b *api.Batch) error { return e.Done(paceText(b)) })
}

// paceText says how a batch goes on.
func paceText(b *api.Batch) string {
	text := fmt.Sprintf("batch %s runs at most %s at once", b.ID, items(b.Parallel))
	if b.Paused {
		text = fmt.Sprintf("batch %s is paused, with %s still on nodes; after `ecsctl batch resume %[1]s` it runs "+
			"at most %[3]s at once", b.ID, items(b.Counts.Running), items(b.Parallel))
	}
	if b.Rate > 0 {
		text += fmt.Sprintf(", and starts at most %.7g per second", b.Rate)
	}
	return text
}
