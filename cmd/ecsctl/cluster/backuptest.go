package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"ecs/cmd/ecsctl/cli"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/daemon/admin"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/backup"
	ecsv1 "ecs/proto/ecs/v1"
)

// probeWithin is how long the restored control node may take to lead and be ready.
const probeWithin = time.Minute

func backupTest(e *cli.Env) *cobra.Command {
	c := &cobra.Command{Use: "test FILE|DIRECTORY", Short: "Restore a backup, or the latest one in a directory, into a trial cluster", Args: cli.ExactlyOne("a backup"),
		Long: "Start a control node with the content of a backup, on loopback ports and with its data in a\n" +
			"temporary directory, and report whether it becomes ready. It contacts no other node and is removed\n" +
			"afterwards. The machine needs the package ecs-control, but need not belong to the cluster.",
		Example: "  ecsctl cluster backup test /var/backups/ecs"}
	program := c.Flags().String("program", "", "ecs-control `PROGRAM` (default: the one beside ecsctl, or in PATH)")
	key := privateKeyFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		private, err := key()
		if err != nil {
			return err
		}
		binary, err := controlProgram(*program)
		if err != nil {
			return err
		}
		from, files, err := openBackup(args[0], private)
		if err != nil {
			return err
		}
		sn, err := openSnapshot(backup.Get(files, backup.State))
		if err != nil {
			return fmt.Errorf("%s: %w", from, err)
		}
		began := time.Now()
		if err := probe(c.Context(), e, binary, files); err != nil {
			return fmt.Errorf("the backup %s can't be restored: %w", from, err)
		}
		return e.Done(fmt.Sprintf("%s is good: a control node was ready %.1f s after it was restored, with %s", from, time.Since(began).Seconds(), describe(sn)))
	}
	return c
}

// controlProgram finds ecs-control.
func controlProgram(given string) (string, error) {
	if given != "" {
		return exec.LookPath(given)
	}
	if self, err := os.Executable(); err == nil {
		if beside, err := exec.LookPath(filepath.Join(filepath.Dir(self), "ecs-control")); err == nil {
			return beside, nil
		}
	}
	found, err := exec.LookPath("ecs-control")
	if err != nil {
		return "", cli.Usagef("the program ecs-control is missing: install the package ecs-control, or name the program with --program")
	}
	return found, nil
}

// probe restores a backup into a temporary directory and runs a control node there until it
// is ready.
func probe(ctx context.Context, e *cli.Env, binary string, files []backup.File) (err error) {
	dir, err := os.MkdirTemp("", "ecs-trial-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := unpack(files, dir); err != nil {
		return err
	}
	etc, data := filepath.Join(dir, backup.Config), filepath.Join(dir, "data")
	ca, err := clusterfiles.OpenCA(etc)
	if err != nil {
		return err
	}
	id := pki.Identity{Cluster: ca.Cluster(), Role: pki.RoleControl, ID: "trial"}
	if err := clusterfiles.IssueNode(ca, id, filepath.Join(dir, "node"), []string{"127.0.0.1"}, time.Now(), time.Hour); err != nil {
		return fmt.Errorf("issue a certificate for the trial: %w", err)
	}
	ports, err := freePorts(5)
	if err != nil {
		return err
	}
	if err := restoreInto(data, id.ID, ports[0], backup.Get(files, backup.State)); err != nil {
		return err
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(ctx, binary, "--data-dir", data, "--name", "trial", "--bootstrap-expect", "0", "--advertise", "127.0.0.1",
		"--ca", filepath.Join(etc, clusterfiles.CACert), "--cert", filepath.Join(dir, "node", clusterfiles.NodeCert), "--key", filepath.Join(dir, "node", clusterfiles.NodeKey),
		"--gossip-key", filepath.Join(etc, clusterfiles.GossipKey), "--seal-key", filepath.Join(etc, clusterfiles.SealKey), "--htpasswd", "", "--drain", "0s",
		"--raft-addr", ports[0], "--rpc-addr", ports[1], "--http-addr", ports[2], "--health-addr", ports[3], "--gossip-addr", ports[4])
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.Env = withoutSettings(os.Environ())
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 20 * time.Second
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	ready := untilReady(ctx, data, ended)
	_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended
	if errors.Is(ready, errEnded) {
		return fmt.Errorf("the control node ended:\n%s", lastLines(log.String(), 5))
	}
	<-ended
	if ready != nil {
		return fmt.Errorf("%w; the end of its log:\n%s", ready, lastLines(log.String(), 5))
	}
	return nil
}

// withoutSettings removes the settings of the daemons, which are for another cluster.
func withoutSettings(env []string) (rest []string) {
	for _, v := range env {
		if !strings.HasPrefix(v, "ECS_") {
			rest = append(rest, v)
		}
	}
	return rest
}

func restoreInto(data, id, raftAddr string, snapshot []byte) error {
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	dir, err := node.OpenDataDir(data, id)
	if err != nil {
		return err
	}
	record, term, err := withoutAgents(snapshot)
	if err == nil {
		_, err = replica.Restore(dir.Path("raft"), id, raftAddr, record, term, slog.New(slog.DiscardHandler))
	}
	return errors.Join(err, dir.Close())
}

// withoutAgents returns the state of a snapshot after all agents have left the cluster, and
// its term. A control node looks for the gossip of its agents at the addresses in the state.
// So it would join the running cluster, whose nodes would believe that the trial has replaced
// them: agents would end their tasks, and control nodes that start would stop for good.
func withoutAgents(snapshot []byte) (record io.Reader, term uint64, err error) {
	record, term, err = state.OpenArchive(bytes.NewReader(snapshot))
	if err != nil {
		return nil, 0, err
	}
	store := state.NewStore(state.Limits{})
	if err := store.Restore(record); err != nil {
		return nil, 0, err
	}
	for n := range store.Snapshot().Nodes() {
		leaves := state.ToWire(state.LoseNode{Node: n.ID, Epoch: n.Epoch, Left: true}, time.Now())
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{leaves}})
		if err != nil {
			return nil, 0, err
		}
		if _, err := store.Apply(store.Snapshot().Index()+1, entry); err != nil {
			return nil, 0, err
		}
	}
	var changed bytes.Buffer
	return &changed, term, store.Snapshot().Write(&changed)
}

// freePorts returns loopback addresses that are free at the moment.
func freePorts(n int) (addrs []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}

var errEnded = errors.New("the control node ended")

// untilReady waits until the control node with its data in a directory leads and is ready.
func untilReady(ctx context.Context, data string, ended chan error) error {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	client, err := admin.NewClient(data).API()
	if err != nil {
		return err
	}
	defer client.Close()
	tick := time.NewTicker(lookUp)
	defer tick.Stop()
	for {
		if c, err := client.Cluster(ctx); err == nil && c.Health.Ready && c.Leader == c.Node {
			return nil
		}
		select {
		case <-tick.C:
		case err := <-ended:
			ended <- err
			return errEnded
		case <-ctx.Done():
			return fmt.Errorf("it was not ready within %s", probeWithin)
		}
	}
}

// lastLines returns the last lines of a text.
func lastLines(text string, lines int) string {
	all := strings.Split(strings.TrimSpace(text), "\n")
	return cli.Printable(strings.Join(all[max(0, len(all)-lines):], "\n"))
}
