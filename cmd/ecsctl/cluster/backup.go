package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/control/state"
	"ecs/internal/backupfile"
	"ecs/internal/daemon/admin"
	"ecs/ops/backup"
	"ecs/ops/enroll"
)

// backupPublicKey is where ecs-backup.service expects the public key for backups.
const backupPublicKey = "/etc/ecs/backup.pub"

func clusterBackup(e *cli.Env) *cobra.Command {
	var dir, public, dataDir string
	var keep int
	c := &cobra.Command{Use: "backup", Args: cli.NoArgs,
		Short: "Turn on, list, test and delete backups, or write one to a file",
		Long: "A backup has the cluster's state, its CA and its keys, and is encrypted. A cluster with an\n" +
			"object store writes one there every hour, once `ecsctl cluster init` or `ecsctl cluster backup enable`\n" +
			"has given it a key. `ecsctl cluster restore` brings the cluster back.\n\n" +
			"Without a subcommand, this command writes a backup to a file. Run it as root on the machine of a\n" +
			"control node; it needs no API key. `systemctl enable --now ecs-backup.timer` runs it every day.",
		Example: "  ecsctl cluster backup enable backup.key\n" +
			"  ecsctl cluster backup test s3://my-bucket --key backup.key\n" +
			"  ecsctl cluster backup --dir /var/backups/ecs --keep 14"}
	c.Flags().StringVar(&dir, "dir", "/var/backups/ecs", "`DIRECTORY` for the backups")
	c.Flags().IntVar(&keep, "keep", 14, "keep the newest `N` backups of the cluster and remove older ones")
	c.Flags().StringVar(&public, "public-key", backupPublicKey, "`FILE` with the public key for backups")
	c.Flags().StringVar(&dataDir, "data-dir", enroll.ControlDir, "data `DIRECTORY` of the control node")
	c.AddCommand(backupEnable(e), backupNow(e), backupList(e), backupRemove(e))
	c.AddCommand(backupKey(e), backupOpen(e), backupTest(e))
	return local.Command(c, "`ecsctl cluster backup now` and `ecsctl cluster snapshot FILE` work on any system", func(ctx context.Context, _ []string) error {
		if keep < 1 {
			return cli.Usagef("--keep %d: want at least 1", keep)
		}
		key, err := os.ReadFile(public)
		if errors.Is(err, fs.ErrNotExist) {
			return cli.Usagef("%s is missing. Run `ecsctl cluster backup key FILE` on your own computer, and put the public key that it prints into %[1]s", public)
		}
		if err != nil {
			return err
		}
		path, saved, err := backup.Take(ctx, admin.NewClient(dataDir), string(key), dir, keep)
		if err != nil {
			return err
		}
		return e.Done("saved " + path + ": " + describe(saved))
	})
}

func describe(sn *state.Snapshot) string {
	counts, nodes := sn.Counts(), 0
	for range sn.Nodes() {
		nodes++
	}
	return fmt.Sprintf("%d tasks, %d agents, %d API keys", counts.Pending+counts.BackingOff+counts.Paused+counts.Live+counts.Finished, nodes, sn.KeyCount())
}

func backupKey(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "key FILE", Short: "Make the key pair for backups to files", Args: cli.ExactlyOne("a new file for the private key"),
		Long: "Make the key pair for backups. Run this command on your own computer, and keep the file with the\n" +
			"private key in a safe place: nobody can read the backups without it.",
		Example: "  ecsctl cluster backup key backup.key",
		RunE: func(_ *cobra.Command, args []string) error {
			public, err := backupfile.CreateKeyFile(args[0])
			if errors.Is(err, fs.ErrExist) {
				return cli.Usagef("%s exists already and is never overwritten", args[0])
			}
			if err != nil {
				return err
			}
			return e.Done(fmt.Sprintf("%s has the private key. On each control node, as root:\n\n    echo %s >%s\n    systemctl enable --now ecs-backup.timer", args[0], public, backupPublicKey))
		}}
}

func backupOpen(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "open STORE-URL|FILE|DIRECTORY", Short: "Decrypt a backup, or the newest one in a store or directory", Args: cli.ExactlyOne("a backup"),
		Example: "  ecsctl cluster backup open s3://my-bucket --key backup.key"}
	to := c.Flags().String("to", "ecs-backup", "new `DIRECTORY` for the files")
	var source sourceFlags
	source.define(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		found, err := source.read(c.Context(), args[0])
		if err != nil {
			return err
		}
		if err := os.Mkdir(*to, 0o700); err != nil {
			return err
		}
		if err := backup.Unpack(found.Files, *to); err != nil {
			return err
		}
		return e.Done(fmt.Sprintf("%s is in %s: %s is for `ecsctl cluster restore`, and the files in %s belong in /etc/ecs", found.Name, *to,
			filepath.Join(*to, backupfile.State), filepath.Join(*to, backupfile.Config)))
	}
	return c
}
