package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
)

func backupRemove(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "rm [ID...]", Short: "Delete backups, to free the object store",
		Long: "Delete backups, and the layers of deleted images and sandboxes that only these backups need. The\n" +
			"command says what is lost and how much space is freed, and asks first. It works on a full store,\n" +
			"and requires a key with the role admin.",
		Example: "  ecsctl cluster backup rm --older-than 24h\n  ecsctl cluster backup rm --missing"}
	var age time.Duration
	c.Flags().Var(cli.Duration(&age), "older-than",
		"delete all backups older than `DURATION`, and keep no layers for such backups to files")
	missing := c.Flags().Bool("missing", false, "delete what is left of the backups that are missing or damaged")
	yes := c.Flags().Bool("yes", false, "do not ask for confirmation")
	c.Args = func(c *cobra.Command, ids []string) error {
		if age < 0 {
			return cli.Usagef("--older-than %s: want 0s or more", age)
		}
		if len(ids) == 0 && !*missing && !c.Flags().Changed("older-than") {
			return cli.Usagef("name backups from `ecsctl cluster backup ls`, or use --older-than or --missing")
		}
		return nil
	}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, ids []string) error {
		choice := api.BackupChoice{IDs: ids, Missing: *missing, DryRun: true}
		if c.Flags().Changed("older-than") {
			choice.Before = time.Now().Add(-age)
		}
		plan, err := client.RemoveBackups(ctx, choice)
		if errors.Is(err, &api.Problem{Code: api.CodeNotAllowed}) {
			return errors.New("this control node is too old to delete backups: upgrade it")
		}
		if err != nil {
			return fmt.Errorf("choose the backups: %w", err)
		}
		if countRemoved(plan) == 0 {
			return e.Done("there is no such backup")
		}
		if err := confirm(e, describeLoss(plan), *yes); err != nil {
			return err
		}
		choice.DryRun = false
		removed, err := client.RemoveBackups(ctx, choice)
		if err != nil {
			return fmt.Errorf("delete the backups: %w", err)
		}
		count := cli.Count(countRemoved(removed), "backup")
		return e.Done(fmt.Sprintf("removed %s, which frees %s", count, cli.BytesText(removed.FreedBytes)))
	})
}

func countRemoved(r *api.RemovedBackups) int { return len(r.Removed) + r.Missing + r.Files }

// describeLoss says what a removal costs and what it frees, in whole lines.
func describeLoss(plan *api.RemovedBackups) string {
	var text strings.Builder
	if len(plan.Removed) > 0 {
		fmt.Fprintln(&text, "These backups will be deleted for good, so the cluster cannot be restored to their times:")
	}
	for _, b := range plan.Removed {
		fmt.Fprintf(&text, "  %s, %s old\n", cli.Printable(b.ID), cli.Age(b.Time, time.Now()))
	}
	if plan.Missing > 0 {
		fmt.Fprintf(&text, "The cluster gives up %s with missing or damaged objects for good.\n",
			cli.Count(plan.Missing, "backup"))
	}
	if plan.Files > 0 {
		fmt.Fprintf(&text, "The store stops keeping layers for %s to files.\n", cli.Count(plan.Files, "backup"))
	}
	fmt.Fprintf(&text, "Deleted images and sandboxes that no other backup has are lost. This frees %s.\n",
		cli.BytesText(plan.FreedBytes))
	if plan.HeldBytes > 0 {
		fmt.Fprintf(&text, "Other backups still keep %s of deleted layers.\n", cli.BytesText(plan.HeldBytes))
	}
	if plan.Left == 0 {
		fmt.Fprintln(&text, "NO BACKUP WILL BE LEFT in the store until the cluster has written a new one.")
	} else {
		fmt.Fprintf(&text, "The store keeps %s.\n", cli.Count(plan.Left, "backup"))
	}
	return text.String()
}
