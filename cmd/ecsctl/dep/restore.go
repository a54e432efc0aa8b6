package dep

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/backupfile"
	"ecs/ops/gce"
	"ecs/proto/api"
)

func depRestore(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "restore FILE", Short: "Bring back a cluster that has lost all control nodes, from its newest backup", Args: cli.ExactlyOne(deploymentFile),
		Long: "Bring a cluster back at the same address, from a backup in its bucket. All changes since that backup\n" +
			"are lost, except the revocations, rotations and expiries in later backups. So the command shows its\n" +
			"age and what to redo, and asks first. It refuses while a machine with a control node exists.\n" +
			"Machines that run only an agent stay, and join the restored cluster.\n\n" +
			"The command needs only FILE, the packages and the key for backups, which does not leave this\n" +
			"machine. If there is no valid admin key beside FILE, it adds one to the cluster and saves it there.",
		Example: "  ecsctl dep restore cluster.yaml --key ecs-backup.key"}
	packages, dryRun, image := packagesFlag(c), dryRunFlag(c), imageFlag(c)
	keyFile := c.Flags().String("key", "", "`FILE` with the private key for backups (default: the one that dep create has saved beside the description)")
	id := c.Flags().String("backup", "", "`ID` of the backup to restore (default: the newest)")
	yes := c.Flags().Bool("yes", false, "don't ask")
	wait := cli.DurationVar(c.Flags(), new(time.Duration), "wait", 20*time.Minute, "`DURATION` to wait at most for each step")
	c.RunE = func(c *cobra.Command, args []string) error {
		if *wait <= 0 {
			return cli.Usagef("--wait must be more than 0, because the first machine gets the backup from this command")
		}
		d, m, err := deployment(c.Context(), e, args[0])
		if err != nil {
			return err
		}
		private, err := readBackupKey(cmp.Or(*keyFile, d.Local().BackupKeyFile))
		if err != nil {
			return err
		}
		p, err := gce.FindPackages(*packages)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		r, err := m.PlanRestore(c.Context(), p, private, *id)
		if err != nil {
			return err
		}
		if !r.Resumed {
			e.Progress(fmt.Sprintf("%s was made %s ago, at %s", r.Backup.ID, cli.Age(r.Backup.Time, time.Now()), r.Backup.Time.UTC().Format(time.RFC3339)))
		}
		var incomplete error
		if r.Saved != nil {
			incomplete = r.Saved.Changes.CheckComplete()
			for _, paragraph := range r.Saved.DescribeChanges() {
				e.Progress(paragraph)
			}
			for _, warning := range r.Saved.Changes.Warnings {
				e.SayWarning(warning)
			}
		}
		if len(r.Layers.Broken) > 0 {
			e.Say("warning: %s", r.Layers.DescribeBroken())
			incomplete = errors.Join(incomplete, errors.New(r.Layers.DescribeBroken()))
		}
		if incomplete != nil {
			incomplete = fmt.Errorf("the cluster is restored, but %w", incomplete)
		}
		if !r.Resumed && !*yes && !*dryRun {
			warning := "This restores the cluster " + d.Name + " without any change since then, " +
				"except the revocations, rotations and expiries that have reached a backup."
			if err := confirm(e, d, warning, "restored"); err != nil {
				return err
			}
		}
		address, err := r.Run(c.Context(), *wait, *dryRun)
		if err != nil || *dryRun {
			return err
		}
		// A key in the environment may be newer than the backup.
		if own, err := d.Local().FirstKey(); err == nil && own.Key != "" {
			e.Target.Key, e.Target.Secret = own.Key, own.Secret
		}
		finish := func(ctx context.Context, client *api.Client) error { return r.Finish(ctx, client) }
		if err := checkDeployment(c.Context(), e, d, m, *wait, *image, finish); err != nil {
			return err
		}
		return cmp.Or(explainDeployment(e, d, address), incomplete)
	}
	return c
}

func readBackupKey(path string) (string, error) {
	private, err := os.ReadFile(path)
	if err != nil {
		return "", cli.Usagef("read the key for backups: %w; name its file with --key", err)
	}
	if _, err := backupfile.PublicKeys(string(private)); err != nil {
		return "", cli.Usagef("%s: %w", path, err)
	}
	return string(private), nil
}
