package batch

import (
	"context"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

func resultsCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "results ID",
		Short: "Print the output of a batch's items, and wait for those that have not ended",
		Long: `Print the output of a batch's items as ecsctl batch run does, and wait for those that have
not ended. The status is 0 only if every item succeeded and all requested output and
files have arrived. Ctrl-C ends only this command; the batch continues.`,
		Example: "  ecsctl batch results 01j8zk5m7q\n  ecsctl batch results --last --failed --json\n  ecsctl batch results --output /out:./reports 01j8zk5m7q",
	}
	find, how := takesBatch(c), declarePrinting(c.Flags())
	how.declareCopies(c.Flags())
	c.Flags().BoolVar(&how.failed, "failed", false, "print only the items that failed or were cancelled, in the order of their ends")
	c.Flags().IntVar(&how.skip, "skip", 0, "leave out the first `N` items that would be printed, to continue a command that broke off and had the same flags")
	c.PreRunE = func(*cobra.Command, []string) error { return how.check(false) }
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		b, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if err := how.checkKept(b); err != nil {
			return err
		}
		if err := how.outputs.MakeDirectories(); err != nil {
			return err
		}
		return newSession(e, client, how).follow(ctx, b)
	})
}
