package dep

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
)

func depRemove(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "remove FILE", Aliases: []string{"rm", "del", "delete"},
		Short: "Delete a cluster with everything that was created for it", Args: cli.ExactlyOne(deploymentFile),
		Long: "Delete a cluster with all its machines, its tasks, the bucket with their results, its images and\n" +
			"its backups, and everything else that `ecsctl dep create` has made in the project. The command asks\n" +
			"for the cluster's name first, unless --yes is given. It keeps the file with the key for backups.\n\n" +
			"To move a cluster to another subnet or kind of address, make a backup, remove the cluster with\n" +
			"--keep-data, and run `ecsctl dep restore`.",
		Example: "  ecsctl dep remove cluster.yaml"}
	yes, dryRun := c.Flags().Bool("yes", false, "don't ask"), c.Flags().Bool("dry-run", false, "only print what would be done")
	keep := c.Flags().Bool("keep-data", false, "keep the bucket with the results, images and backups")
	c.RunE = func(c *cobra.Command, args []string) error {
		d, m, err := deployment(c.Context(), e, args[0])
		if err != nil {
			return err
		}
		if !*yes && !*dryRun {
			warning := fmt.Sprintf("This deletes the cluster %s in the project %s with all its tasks, results, "+
				"images and backups, so it cannot be restored.", d.Name, d.Project)
			if *keep {
				warning = fmt.Sprintf("This deletes the cluster %s in the project %s. "+
					"Everything since its last backup is lost.", d.Name, d.Project)
			}
			if err := confirm(e, d, warning, "deleted"); err != nil {
				return err
			}
		}
		m.KeepData = *keep
		if err := m.Remove(c.Context(), *dryRun); err != nil || *dryRun {
			return err
		}
		if *keep {
			return e.Done(fmt.Sprintf("the cluster %s is removed, except for its data: "+
				"`ecsctl dep restore %s` brings it back", d.Name, d.Path))
		}
		if err := d.Local().Forget(); err != nil {
			return err
		}
		if _, missing := os.Stat(d.Local().BackupKeyFile); missing == nil {
			e.Progress("kept " + d.Local().BackupKeyFile + ": delete it unless you have backups elsewhere that need it")
		}
		return e.Done(fmt.Sprintf("the cluster %s is removed, and its backups with it", d.Name))
	}
	return c
}
