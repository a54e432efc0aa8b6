package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/local"
	"ecs/ops/backup"
	"ecs/ops/enroll"
	"ecs/proto/api"
)

func clusterSnapshot(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "snapshot FILE", Short: "Save a snapshot of the cluster's replicated state to a file", Args: cli.ExactlyOne("a file"),
		Example: "  ecsctl cluster snapshot state.snapshot"}
	return cli.Call(e, c, func(ctx context.Context, client *api.Client, args []string) error {
		sn, err := backup.Snapshot(ctx, client, args[0])
		if err != nil {
			return fmt.Errorf("save the cluster: %w", err)
		}
		counts := sn.Counts()
		return e.Done(fmt.Sprintf("saved %s: cluster %s, incarnation %d, index %d, %d tasks", args[0], sn.Cluster(), sn.Incarnation(), sn.Index(),
			counts.Pending+counts.BackingOff+counts.Live+counts.Paused+counts.Finished))
	})
}

const restoreWarning = `This creates a new cluster from the snapshot, with only this control node. All changes
after the snapshot are lost, and tasks that were running then may run again.
 - Revocations, rotations and expiries are kept only if they are in a backup that this
   command reads from the object store. Repeat the others. Keys that were created after
   the snapshot are lost. There are no join tokens.
 - Sandboxes that are in the snapshot continue if they still run. They run for their lease,
   usually 5 min, after the loss of the old cluster. All other running tasks are stopped.
   Paused sandboxes can resume when their lease has passed after the restore.
 - At-most-once tasks that are waiting in the snapshot may have run: they end as node_lost.
 - The stored results of tasks that are not in the snapshot stay in the object store until
   you run "ecsctl cluster sweep".
The control node refuses to start if it finds that the old cluster has a majority. Values of
"ecsctl cluster set" in the snapshot override its file. For a drill, use --copy.
`

const copyWarning = `A copy is a separate cluster for drills, with its own CA and gossip key. It cannot
talk to the original's nodes, deletes none of its objects, and calls no webhook. It needs
the original's seal key, and accepts the API keys that a restore would accept.
Paused sandboxes can be resumed in the copy. Other unfinished tasks and batches are cancelled.
`

const recoverWarning = `This creates a cluster with only this control node, from the data on its disk.
 - Changes that had not reached this control node are lost.
 - The other control nodes must never start again with their existing data: remove the
   directory raft in their data directories first, and nothing else. Otherwise there
   would be two clusters that both accept tasks.
 - Agents register again. Sandboxes that still run continue. Of the other running tasks,
   at-most-once tasks end as node_lost, and at-least-once tasks run again.
 - Tasks that are waiting here may already be running. They are held back for their
   lease (12 s for short tasks, 5 min for long ones), so that they do not run twice at
   the same time, but they may run a second time. At-most-once tasks that are waiting do
   not run: they end as node_lost after 5 min.
 - Revocations, rotations and expiries are kept only if they have reached this control
   node, or a backup that this command reads from the object store. Check "ecsctl keys ls",
   and repeat the others. There are no join tokens.
Do this only if a majority of the control nodes is permanently lost.
`

func clusterRestore(e *cli.Env) *cobra.Command {
	var dataDir, cert, raftAddr, sealKey string
	var yes, separate, withoutBackups bool
	var source sourceFlags
	c := &cobra.Command{Use: "restore STORE-URL|FILE|DIRECTORY", Args: cli.ExactlyOne("an object store, a backup or a snapshot"),
		Short: "Bring a cluster back from a backup or a snapshot",
		Long: "Run this command as root on a machine with the package ecs-control. It takes the newest backup,\n" +
			"writes its keys, settings and state, starts the control node, has the machine's agent join, and\n" +
			"prints the join commands for other machines. Run it again after a failure, and it continues. It\n" +
			"never replaces the state of a node. The node gets a copy of --object-store-credentials.\n\n" +
			"It keeps the revocations, rotations and expiries of the later backups in the store, lists what\n" +
			"else to redo, and prints a new admin key if none is valid. If the store of a backup file cannot\n" +
			"be read, it needs --allow-revoked-keys.\n\n" +
			"A file of `ecsctl cluster snapshot` has no keys. It needs a stopped control node that has its\n" +
			"files in /etc/ecs. Start that node afterwards. If the cluster makes backups in its object store,\n" +
			"give --key and --object-store to keep their revocations, or else --allow-revoked-keys.\n\n" + restoreWarning + "\n" + copyWarning,
		Example: "  ecsctl cluster restore s3://my-bucket --key backup.key\n  ecsctl cluster restore --copy /var/backups/ecs --key backup.key\n  ecsctl cluster restore state.snapshot"}
	source.define(c)
	source.defineStore(c)
	defineSealKey(c, &sealKey)
	defineWithoutBackups(c, &withoutBackups)
	c.Flags().BoolVar(&separate, "copy", false, "create a separate cluster for a drill, in an empty data directory and with a new certificate")
	c.Flags().StringVar(&dataDir, "data-dir", enroll.ControlDir, "data `DIRECTORY` of the control node")
	c.Flags().StringVar(&cert, "cert", "", "`FILE` with the control node's certificate, for a snapshot (default: the existing one of "+strings.Join(backup.ControlCerts, ", ")+")")
	c.Flags().StringVar(&raftAddr, "raft-addr", "", "`HOST:PORT` of its Raft for other control nodes, for a snapshot (default: this machine's private address, port "+backup.RaftPort+")")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return local.Command(c, "", func(ctx context.Context, args []string) error {
		if isBackup(args[0]) || source != (sourceFlags{}) && !isSnapshot(args[0]) {
			if cert != "" || raftAddr != "" || sealKey != "" {
				return cli.Usagef("--cert, --raft-addr and --seal-key are only for a snapshot; " +
					"a backup is restored with the control node's own settings")
			}
			if withoutBackups && (backup.Source{Place: args[0]}).InStore() {
				return cli.Usagef("--allow-revoked-keys is only for a snapshot or a backup in a file")
			}
			if dataDir == enroll.ControlDir {
				dataDir = ""
			}
			restorer := backup.Restorer{Founder: newFounder(e, dataDir), Copy: separate}
			return restoreBackup(ctx, e, &source, args[0], restorer, yes, withoutBackups)
		}
		addr, err := backup.RaftAddress(raftAddr)
		if err != nil {
			return err
		}
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close()
		saved, err := backup.ReadSnapshot(f)
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		r := rebuilder{e: e, source: &source, sealKey: sealKey, yes: yes, withoutBackups: withoutBackups}
		if separate {
			saved.IsForCopy = true
			return r.run(ctx, saved, copyWarning, func() ([]string, error) {
				return backup.Copy(dataDir, addr, saved, warningsTo(e))
			})
		}
		self, err := backup.ReadIdentity(cert)
		if err != nil {
			return err
		}
		return r.run(ctx, saved, restoreWarning, func() ([]string, error) {
			return backup.Restore(dataDir, self, addr, saved, warningsTo(e))
		})
	})
}

func clusterRecover(e *cli.Env) *cobra.Command {
	var dataDir string
	r := rebuilder{e: e, source: new(sourceFlags)}
	c := &cobra.Command{Use: "recover", Args: cli.NoArgs,
		Short: "Recover the cluster from one surviving control node after the majority was permanently lost",
		Long: "Run this command as root on the machine of the surviving control node while that is\n" +
			"stopped. Start it afterwards. Then additional control nodes can join.\n\n" +
			"If the cluster makes backups in its object store, give --key and --object-store to keep\n" +
			"their revocations, or else --allow-revoked-keys.\n\n" + recoverWarning,
		Example: "  ecsctl cluster recover --key backup.key --object-store s3://my-bucket\n" +
			"  ecsctl cluster recover --allow-revoked-keys"}
	r.source.defineCredentials(c)
	c.Flags().StringVar(&r.source.key, "key", "", "`FILE` with the private key for backups, for --object-store")
	c.Flags().StringVar(&r.source.store, "object-store", "", "`URL` of the store with the backups whose revocations to keep")
	defineSealKey(c, &r.sealKey)
	defineWithoutBackups(c, &r.withoutBackups)
	c.Flags().StringVar(&dataDir, "data-dir", enroll.ControlDir, "data `DIRECTORY` of the surviving control node")
	c.Flags().BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	return local.Command(c, "", func(ctx context.Context, _ []string) error {
		id, err := backup.NodeIn(dataDir)
		if err != nil {
			return err
		}
		saved, err := backup.ReadSurvivor(dataDir, warningsTo(e))
		if err != nil {
			return err
		}
		return r.run(ctx, saved, recoverWarning, func() ([]string, error) {
			return backup.Recover(dataDir, id, saved, warningsTo(e))
		})
	})
}

// confirm prints a warning, and asks whether to continue unless yes is set.
func confirm(e *cli.Env, warning string, yes bool) error {
	fmt.Fprint(e.Stderr, warning)
	if yes {
		return nil
	}
	fmt.Fprint(e.Stderr, "Type yes to continue (or use --yes): ")
	answer, err := bufio.NewReader(e.Stdin).ReadString('\n')
	if strings.TrimSpace(answer) == "yes" {
		return nil
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return cli.Usagef("nothing was changed")
}
