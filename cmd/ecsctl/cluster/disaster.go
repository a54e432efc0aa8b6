package cluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"ecs/cmd/ecsctl/cli"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/daemon"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/proto/api"
)

func clusterSnapshot(e *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "snapshot FILE", Short: "Save a snapshot of the cluster's replicated state to a file", Args: cli.ExactlyOne("a file"),
		Example: "  ecsctl cluster snapshot state.snapshot",
		RunE: func(c *cobra.Command, args []string) error {
			client, err := e.Target.Client()
			if err != nil {
				return err
			}
			defer client.Close()
			about, err := saveSnapshot(c.Context(), client, args[0])
			if err != nil {
				return fmt.Errorf("save the cluster: %w", err)
			}
			return e.Done(about)
		}}
}

// saveSnapshot writes a snapshot and checks it. An incomplete file is removed.
func saveSnapshot(ctx context.Context, client *api.Client, path string) (about string, err error) {
	part := path + ".part"
	f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return "", err
	}
	defer func() {
		err = errors.Join(err, f.Close())
		if err != nil {
			err = errors.Join(err, os.Remove(part))
			return
		}
		err = os.Rename(part, path)
	}()
	if err := client.Save(ctx, f); err != nil {
		return "", err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return "", err
	}
	record, _, err := state.OpenArchive(f)
	if err != nil {
		return "", err
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		return "", err
	}
	sn := store.Snapshot()
	counts := sn.Counts()
	return fmt.Sprintf("saved %s: cluster %s, incarnation %d, index %d, %d tasks", path, sn.Cluster(), sn.Incarnation(), sn.Index(),
		counts.Pending+counts.Live+counts.Finished), f.Sync()
}

const restoreWarning = `This creates a new cluster from the snapshot, with only this control node. All changes
after the snapshot are lost, and tasks that were running then may run again.
 - API keys and certificates that were revoked after the snapshot are valid again:
   revoke them again. Keys that were created after it are lost. There are no join tokens.
 - At-most-once tasks that are waiting in the snapshot may have run: they end as node_lost.
All nodes of the old cluster must be stopped.
`

const recoverWarning = `This creates a cluster with only this control node, from the data on its disk.
 - Changes that had not reached this control node are lost.
 - The other control nodes must never start again with their existing data: remove the
   directory raft in their data directories first, and nothing else. Otherwise there
   would be two clusters that both accept tasks.
 - Agents register again and end their running tasks: at-most-once tasks end as
   node_lost, at-least-once tasks run again.
 - Tasks that are waiting here may already be running. They are held back for their
   lease (12 s unless they requested more), so that they do not run twice at the same
   time, but they may run a second time. At-most-once tasks that are waiting do not run:
   they end as node_lost after 5 min.
 - API keys and certificates may be valid again if their revocation had not reached this
   control node: check "ecsctl keys ls" and revoke them again. There are no join tokens.
Do this only if a majority of the control nodes is permanently lost.
`

func clusterRestore(e *cli.Env) *cobra.Command {
	var dataDir, cert, raftAddr string
	var yes bool
	c := &cobra.Command{Use: "restore FILE", Args: cli.ExactlyOne("the file of a snapshot"),
		Short:   "Create a new cluster from a snapshot",
		Long:    "Run this command as root on the machine of the control node while the control node is\nstopped. Start it afterwards. Then further control nodes can join.\n\n" + restoreWarning,
		Example: "  ecsctl cluster restore state.snapshot"}
	c.Flags().StringVar(&dataDir, "data-dir", DataDirs[0], "data `DIRECTORY` of the control node")
	c.Flags().StringVar(&cert, "cert", "", "`FILE` with the control node's certificate, PEM (default: the existing one of "+strings.Join(controlCerts, ", ")+")")
	c.Flags().StringVar(&raftAddr, "raft-addr", "", "`HOST:PORT` of its Raft for other control nodes (default: this machine's private address, port "+raftPort+")")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.RunE = func(_ *cobra.Command, args []string) error {
		addr, err := raftAddress(raftAddr)
		if err != nil {
			return err
		}
		id, renewed, err := controlNodeIn(cert)
		if err != nil {
			return err
		}
		f, err := os.Open(args[0])
		if err != nil {
			return err
		}
		defer f.Close()
		if err := sure(e, restoreWarning, yes); err != nil {
			return err
		}
		record, term, err := state.OpenArchive(f)
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		return rebuild(e, dataDir, id.ID, func(data *node.DataDir, log *slog.Logger) (*replica.Recovery, error) {
			if renewed != nil {
				if err := os.WriteFile(data.RenewedCert(), renewed, 0o600); err != nil {
					return nil, err
				}
			}
			return replica.Restore(data.Path("raft"), id.ID, addr, record, term, log)
		})
	}
	return c
}

// raftPort is the default port of Raft.
const raftPort = "7449"

// raftAddress returns the given address, or else the daemon's default.
func raftAddress(given string) (string, error) {
	if given == "" {
		return daemon.Advertise(":"+raftPort, "")
	}
	if err := daemon.CheckAddr("raft-addr", given); err != nil {
		return "", cli.Usagef("%w", err)
	}
	return given, nil
}

// controlCerts are the default paths of a control node's certificate.
var controlCerts = []string{"/etc/ecs/control.crt", "/etc/ecs/node.crt"}

// controlNodeIn reads the node's identity from a certificate; cert may be "" for the
// default paths. A certificate from a backup may have expired: renewed is the next one then.
func controlNodeIn(cert string) (id pki.Identity, renewed []byte, err error) {
	for _, usual := range controlCerts {
		if _, err := os.Stat(usual); cert == "" && err == nil {
			cert = usual
		}
	}
	if cert == "" {
		return id, nil, cli.Usagef("this machine has no certificate of a control node (%s): restore the files in /etc/ecs from a backup, or use --cert",
			strings.Join(controlCerts, ", "))
	}
	if id, err = pki.IdentityInFile(cert); err != nil {
		return id, nil, err
	}
	if id.Role != pki.RoleControl {
		return id, nil, fmt.Errorf("%s is the certificate of an %s, not of a control node", cert, id.Role)
	}
	renewed, err = renew(cert)
	return id, renewed, err
}

// renew returns the next certificate of a node if the one in the file has expired, and nil
// otherwise. It needs the files that are beside it in /etc/ecs: the node's key, and the
// authority with its key. Elsewhere the certificate is left as it is.
func renew(cert string) ([]byte, error) {
	dir := filepath.Dir(cert)
	node, err := pki.LoadNode(filepath.Join(dir, clusterfiles.CACert), cert, strings.TrimSuffix(cert, ".crt")+".key")
	if err != nil || time.Now().Before(node.Expires()) {
		return nil, nil // the daemon reports what is wrong with its files
	}
	ca, err := clusterfiles.OpenCA(dir)
	if err != nil {
		return nil, fmt.Errorf("the certificate %s expired at %s and can't be renewed: %w", cert, node.Expires().Local().Format(time.DateTime), err)
	}
	request, err := node.Request()
	if err != nil {
		return nil, err
	}
	return ca.Sign(request, node.Identity(), time.Now(), pki.NodeLifetime)
}

func clusterRecover(e *cli.Env) *cobra.Command {
	var dataDir string
	var yes bool
	c := &cobra.Command{Use: "recover", Args: cli.NoArgs,
		Short:   "Recover the cluster from one surviving control node after the majority was permanently lost",
		Long:    "Run this command as root on the machine of the surviving control node while that is\nstopped. Start it afterwards. Then further control nodes can join.\n\n" + recoverWarning,
		Example: "  ecsctl cluster recover"}
	c.Flags().StringVar(&dataDir, "data-dir", DataDirs[0], "data `DIRECTORY` of the surviving control node")
	c.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	c.RunE = func(*cobra.Command, []string) error {
		id, err := os.ReadFile(filepath.Join(dataDir, "node-id"))
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%s is not the data directory of a node", dataDir)
		}
		if err != nil {
			return err
		}
		if err := sure(e, recoverWarning, yes); err != nil {
			return err
		}
		return rebuild(e, dataDir, strings.TrimSpace(string(id)), func(data *node.DataDir, log *slog.Logger) (*replica.Recovery, error) {
			return replica.Recover(data.Path("raft"), strings.TrimSpace(string(id)), log)
		})
	}
	return c
}

// rebuild locks the data directory while make replaces its content.
func rebuild(e *cli.Env, dataDir, id string, make func(*node.DataDir, *slog.Logger) (*replica.Recovery, error)) error {
	if err := becomeOwner(dataDir); err != nil {
		return err
	}
	data, err := node.OpenDataDir(dataDir, id)
	if err != nil {
		return fmt.Errorf("can't lock the data directory; stop the daemon first: %w", err)
	}
	log := slog.New(slog.NewTextHandler(e.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	made, err := make(data, log)
	if err := errors.Join(err, data.Close()); err != nil {
		return err
	}
	e.Progress(fmt.Sprintf("created incarnation %d of cluster %s (recovery %s) with %d tasks, %d of which were running, and %d agents", made.Incarnation, made.Cluster, made.ID, made.Tasks, made.Live, made.Nodes))
	for _, other := range made.Others {
		e.Progress(fmt.Sprintf("control node %s is no longer a member: remove the directory raft in its data directory before you start it again", other))
	}
	return e.Done("start the control node now; then others can join")
}

// sure asks for confirmation, unless yes is set.
func sure(e *cli.Env, warning string, yes bool) error {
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
