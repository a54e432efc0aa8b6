package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/control/state"
	"ecs/internal/daemon/admin"
	"ecs/ops/backup"
	"ecs/proto/api"
)

// backupPublicKey is where the units expect the public key for backups.
const backupPublicKey = "/etc/ecs/backup.pub"

func clusterBackup(e *cli.Env) *cobra.Command {
	var dir, public, dataDir string
	var keep int
	c := &cobra.Command{Use: "backup", Args: cli.NoArgs, Short: "Save the whole cluster, encrypted, on the machine of a control node",
		Long: "Save the cluster's state, its authority and its keys into one encrypted file. Run this command\n" +
			"as root on the machine of a control node; it needs no API key. The file can only be read with the\n" +
			"private key that `ecsctl cluster backup key` has made, which no machine of the cluster needs.\n\n" +
			"`systemctl enable --now ecs-backup.timer` does it each day.",
		Example: "  ecsctl cluster backup key backup.key      # once, on your own computer\n" +
			"  ecsctl cluster backup --dir /var/backups/ecs --keep 14\n" +
			"  ecsctl cluster backup test /var/backups/ecs --key backup.key"}
	c.Flags().StringVar(&dir, "dir", "/var/backups/ecs", "`DIRECTORY` for the backups")
	c.Flags().IntVar(&keep, "keep", 14, "keep the newest `N` backups of the cluster and remove older ones")
	c.Flags().StringVar(&public, "public-key", backupPublicKey, "`FILE` with the public key for backups")
	c.Flags().StringVar(&dataDir, "data-dir", DataDirs[0], "data `DIRECTORY` of the control node")
	c.RunE = func(c *cobra.Command, _ []string) error {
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
		path, about, err := saveBackup(c.Context(), admin.NewClient(dataDir), string(key), dir, keep)
		if err != nil {
			return err
		}
		return e.Done("saved " + path + ": " + about)
	}
	c.AddCommand(backupKey(e), backupOpen(e), backupTest(e))
	return c
}

// saveBackup writes a backup of the control node's cluster into dir.
func saveBackup(ctx context.Context, daemon *admin.Client, public, dir string, keep int) (path, about string, err error) {
	node, err := daemon.About(ctx)
	if err != nil {
		return "", "", err
	}
	if node.Role != api.NodeControl || node.Has == nil {
		return "", "", cli.Usagef("a backup needs the control node of a cluster on this machine")
	}
	client, err := daemon.API()
	if err != nil {
		return "", "", err
	}
	defer client.Close()
	var snapshot bytes.Buffer
	if err := client.Save(ctx, &snapshot); err != nil {
		return "", "", fmt.Errorf("get the state of the cluster: %w", err)
	}
	sn, err := openSnapshot(snapshot.Bytes())
	if err != nil {
		return "", "", fmt.Errorf("check the state of the cluster: %w", err)
	}
	files := []backup.File{{Name: backup.State, Data: snapshot.Bytes()}}
	has := node.Has.Files
	for _, path := range []string{has.CA, has.CAKey, has.GossipKey, has.SealKey, has.Settings} {
		data, err := os.ReadFile(path)
		if path == "" || path == has.Settings && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return "", "", fmt.Errorf("save the cluster's keys: %w", err)
		}
		files = append(files, backup.File{Name: backup.Config + "/" + filepath.Base(path), Data: data})
	}
	if has.CAKey == "" {
		return "", "", cli.Usagef("this control node does not have the key of the cluster's authority (setting ca_key), which a backup needs: run the command on one that has it")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", "", err
	}
	now := time.Now()
	path, err = backup.Save(dir, node.Cluster, now, keep, func(w io.Writer) error { return backup.Write(w, public, now, files) })
	return path, describe(sn), err
}

func openSnapshot(archive []byte) (*state.Snapshot, error) {
	record, _, err := state.OpenArchive(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		return nil, err
	}
	return store.Snapshot(), nil
}

func describe(sn *state.Snapshot) string {
	counts, nodes := sn.Counts(), 0
	for range sn.Nodes() {
		nodes++
	}
	return fmt.Sprintf("%d tasks, %d agents, %d API keys", counts.Pending+counts.BackingOff+counts.Live+counts.Finished, nodes, sn.KeyCount())
}

func backupKey(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "key FILE", Short: "Make the key pair for backups", Args: cli.ExactlyOne("a new file for the private key"),
		Long: "Make the key pair for backups. Run this command on your own computer, and keep the file with the\n" +
			"private key in a safe place: nobody can read the backups without it.",
		Example: "  ecsctl cluster backup key backup.key",
		RunE: func(_ *cobra.Command, args []string) error {
			public, private, err := backup.NewKey()
			if err != nil {
				return err
			}
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, fs.ErrExist) {
				return cli.Usagef("%s exists already and is never overwritten", args[0])
			}
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(f, "# private key for backups of ECS; public key: %s\n%s\n", public, private)
			if err := errors.Join(err, f.Close()); err != nil {
				return err
			}
			return e.Done(fmt.Sprintf("%s has the private key. On each control node, as root:\n\n    echo %s >%s\n    systemctl enable --now ecs-backup.timer", args[0], public, backupPublicKey))
		}}
}

// privateKeyFlag adds the flag for the private key.
func privateKeyFlag(c *cobra.Command) (read func() (string, error)) {
	file := c.Flags().String("key", "", "`FILE` with the private key for backups")
	return func() (string, error) {
		if *file == "" {
			return "", cli.Usagef("--key is required: the file that `ecsctl cluster backup key` has made")
		}
		text, err := os.ReadFile(*file)
		return string(text), err
	}
}

// openBackup returns the files of a backup, or of the latest one in a directory.
func openBackup(path, private string) (used string, files []backup.File, err error) {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		if path, err = backup.Latest(path); err != nil {
			return "", nil, err
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return "", nil, err
	}
	defer f.Close()
	if files, err = backup.Read(f, private); err != nil {
		return "", nil, fmt.Errorf("%s: %w", path, err)
	}
	return path, files, nil
}

func backupOpen(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "open FILE|DIRECTORY", Short: "Decrypt a backup, or the latest one in a directory", Args: cli.ExactlyOne("a backup"),
		Example: "  ecsctl cluster backup open /var/backups/ecs"}
	to := c.Flags().String("to", "ecs-backup", "new `DIRECTORY` for the files")
	key := privateKeyFlag(c)
	c.RunE = func(_ *cobra.Command, args []string) error {
		private, err := key()
		if err != nil {
			return err
		}
		from, files, err := openBackup(args[0], private)
		if err != nil {
			return err
		}
		if err := os.Mkdir(*to, 0o700); err != nil {
			return err
		}
		if err := unpack(files, *to); err != nil {
			return err
		}
		return e.Done(fmt.Sprintf("%s is in %s: %s is for `ecsctl cluster restore`, and the files in %s belong into /etc/ecs", from, *to,
			filepath.Join(*to, backup.State), filepath.Join(*to, backup.Config)))
	}
	return c
}

// unpack writes the files with the modes that they have in /etc/ecs: the control node reads
// the authority's certificate and the settings as its own user, and they belong to root.
func unpack(files []backup.File, to string) error {
	for _, f := range files {
		mode := fs.FileMode(0o600)
		if ext := path.Ext(f.Name); ext == ".crt" || ext == ".yaml" {
			mode = 0o644
		}
		if dir := path.Dir(f.Name); dir != "." {
			if err := os.MkdirAll(filepath.Join(to, dir), 0o700); err != nil {
				return err
			}
		}
		if err := os.WriteFile(filepath.Join(to, f.Name), f.Data, mode); err != nil {
			return err
		}
	}
	return nil
}
