package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/internal/backupfile"
	"ecs/ops/backup"
	"ecs/ops/check/doctor"
	"ecs/proto/api"
)

func backupEnable(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "enable KEY-FILE", Short: "Have the cluster back itself up into its object store every hour", Args: cli.ExactlyOne("a file for the private key"),
		Long: "Turn on the cluster's own backups, and make the first one. The command works from any machine, and\n" +
			"requires a key with the role admin. It creates KEY-FILE with a new private key, unless the file has\n" +
			"one already. The cluster gets only the public key. Keep the file in a safe place outside the\n" +
			"cluster, because nobody can restore a backup without it.",
		Example: "  ecsctl cluster backup enable backup.key"}
	replace := c.Flags().Bool("replace-key", false, "use this key from now on if the cluster has another one; earlier backups still need that one")
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		created, err := backup.SetKey(ctx, client, args[0], *replace)
		if created {
			e.Progress("created " + args[0] + " with the private key: keep it in a safe place outside the cluster, because nobody can restore a backup without it")
		}
		if errors.Is(err, backup.ErrOtherKey) {
			return cli.Usagef("%v: name the file with that key, or add --replace-key if it is lost or has leaked", err)
		}
		if err != nil {
			return fmt.Errorf("turn on backups: %w", err)
		}
		made, err := client.BackUp(ctx)
		if err != nil {
			return fmt.Errorf("the cluster has the key, and backs itself up as soon as it can, but there is no backup yet: %w", err)
		}
		store, err := client.ObjectStore(ctx)
		if err != nil {
			return err
		}
		return e.Done(fmt.Sprintf("backups are on, and %s is stored; a restore needs %s and the address of the store, %s", made.ID, args[0], store.URL))
	})
}

func backupNow(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "now", Short: "Write a backup into the cluster's object store now", Args: cli.NoArgs,
		Long:    "Write a backup into the cluster's object store, and wait until it is complete. The command works\nfrom any machine, and requires a key with the role backup or admin.",
		Example: "  ecsctl cluster backup now"}
	cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) (*api.Backup, error) {
		return client.BackUp(ctx)
	},
		func(made *api.Backup) error {
			return e.Done(fmt.Sprintf("stored %s (%s)", made.ID, cli.BytesText(made.Bytes)))
		})
	return c
}

func backupList(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "ls [STORE-URL]", Short: "List the cluster's backups, or all backups in an object store",
		Long: "List the backups that are in the cluster's object store now, the newest first. With the URL of\n" +
			"a store, the command looks them up itself, and needs neither a cluster nor the key for backups.",
		Example: "  ecsctl cluster backup ls\n  ecsctl cluster backup ls s3://my-bucket"}
	var source sourceFlags
	source.defineCredentials(c)
	cli.Show(e, c, func(ctx context.Context, client *api.Client, _ []string) ([]api.Backup, error) {
		return listBackups(ctx, e, client)
	}, func(all []api.Backup) error {
		t := cli.NewTable("ID", "AGE", "SIZE", "KEY")
		for _, b := range all {
			t.Add(b.ID, cli.Age(b.Time, time.Now()), cli.BytesText(b.Bytes), b.Key)
		}
		return t.Print(e.Stdout)
	})
	ofCluster := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		switch len(args) {
		case 0:
			return ofCluster(c, args)
		case 1:
			source.Place = args[0]
			asJSON, _ := c.Flags().GetBool("json") // Show has defined it.
			return listStore(c.Context(), e, source.Source, asJSON)
		}
		return cli.Usagef("give only one URL of an object store")
	}
	return c
}

// listBackups returns the backups that a cluster finds in its store.
func listBackups(ctx context.Context, e *cli.Env, client *api.Client) ([]api.Backup, error) {
	cluster, err := client.Cluster(ctx)
	if err != nil || cluster.Backups == nil {
		return []api.Backup{}, err
	}
	backups := doctor.CheckBackups(ctx, client, cluster, false)
	if backups.Unchecked != "" {
		const message = "the cluster could not look up its backups: %s; add the store's URL to look from this machine"
		return nil, fmt.Errorf(message, backups.Unchecked)
	}
	if backups.Off != "" {
		e.Say("%s", cli.Printable(backups.Off))
	}
	if backups.Missing > 0 {
		e.Say("warning: backups that are missing or damaged in the object store, and not listed: %d", backups.Missing)
	}
	return backups.Stored, nil
}

func listStore(ctx context.Context, e *cli.Env, source backup.Source, asJSON bool) error {
	all, broken, err := source.List(ctx)
	if err != nil {
		return err
	}
	for _, b := range broken {
		e.Say("warning: %s is missing or damaged in the object store, and not listed", b.ID)
	}
	if asJSON {
		return cli.PrintJSON(e.Stdout, append([]backupfile.Entry{}, all...))
	}
	t := cli.NewTable("ID", "AGE", "SIZE", "KEY", "CLUSTER", "CLUSTER ID")
	for _, b := range all {
		t.Add(b.ID, cli.Age(b.Time, time.Now()), cli.BytesText(b.Bytes), cli.Shorten(b.Key, 20), cli.Shorten(b.Name, 64), b.Cluster)
	}
	return t.Print(e.Stdout)
}
