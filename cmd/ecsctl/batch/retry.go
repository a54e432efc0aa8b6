package batch

import (
	"context"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/proto/api"
)

func retryCommand(e *cli.Env) *cobra.Command {
	c := &cobra.Command{
		Use:   "retry ID",
		Short: "Run the items of a finished batch again that failed or were cancelled",
		Long: `Run the items of a finished batch again that failed or were cancelled. They become a new
batch with the same command, flags and files, which this command follows as ecsctl batch
run does.`,
		Example: "  ecsctl batch retry 01j8zk5m7q\n  ecsctl batch retry --last --json",
	}
	find, how := takesBatch(c), declarePrinting(c.Flags())
	how.declareCopies(c.Flags())
	detach := c.Flags().BoolP("detach", "d", false, "print the new batch's id and exit")
	key := c.Flags().String("key", "", "idempotency `KEY`: a repeated command with it continues the same new batch")
	c.PreRunE = func(*cobra.Command, []string) error { return how.check(*detach) }
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		old, err := find(ctx, client, args)
		if err != nil {
			return err
		}
		if err := how.checkKept(old); err != nil {
			return err
		}
		id := old.ID
		if len(args) == 0 && *key != "" && old.IdempotencyKey == *key && old.RetryOf != "" {
			id = old.RetryOf // the command is repeated, and --last is now the batch that it has made
		}
		return start(ctx, e, client, how, *detach, *key, nil, func(ctx context.Context) (*api.Batch, error) {
			return client.RetryBatch(ctx, id, *key)
		})
	})
}
