package backup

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
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/state"
	"ecs/internal/daemon/admin"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/ops/usage"
	ecsv1 "ecs/proto/ecs/v1"
)

// probeTimeout is how long the restored control node may take to become the leader and be ready.
const probeTimeout = time.Minute

// FindControl returns the path of ecs-control: the given program, or else the one beside this
// program, or else the one in PATH.
func FindControl(given string) (string, error) {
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
		return "", usage.Errorf("the program ecs-control is missing: install the package ecs-control, or name the program with --program")
	}
	return found, nil
}

// Probe tests a backup. It restores the files into a temporary directory and runs the program
// ecs-control there, on loopback ports, until it is ready. It returns the state in the backup.
func Probe(ctx context.Context, binary string, files []File) (_ *state.Snapshot, err error) {
	dir, err := os.MkdirTemp("", "ecs-probe-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := Unpack(files, dir); err != nil {
		return nil, err
	}
	etc, data := filepath.Join(dir, Config), filepath.Join(dir, "data")
	ca, err := clusterfiles.OpenCA(etc)
	if err != nil {
		return nil, err
	}
	id := pki.Identity{Cluster: ca.Cluster(), Role: pki.RoleControl, ID: "probe"}
	if err := clusterfiles.IssueNode(ca, id, filepath.Join(dir, "node"), []string{"127.0.0.1"}, time.Now(), time.Hour); err != nil {
		return nil, fmt.Errorf("issue a certificate for the probe: %w", err)
	}
	ports, err := freePorts(5)
	if err != nil {
		return nil, err
	}
	saved, err := restoreAlone(data, id.ID, ports[0], filepath.Join(dir, State))
	if err != nil {
		return nil, err
	}
	// The copy must never get the setting object_store: it has the cluster's identity, and would delete the
	// results of all tasks that are newer than the backup. So it has no --config, and its certificate
	// is not in etc, where it would find the cluster's settings beside it.
	cmd := exec.CommandContext(ctx, binary, "--data-dir", data, "--name", "probe", "--bootstrap-expect", "0", "--advertise", "127.0.0.1",
		"--ca", filepath.Join(etc, clusterfiles.CACert), "--cert", filepath.Join(dir, "node", clusterfiles.NodeCert), "--key", filepath.Join(dir, "node", clusterfiles.NodeKey),
		"--gossip-key", filepath.Join(etc, clusterfiles.GossipKey), "--seal-key", filepath.Join(etc, clusterfiles.SealKey), "--htpasswd", "", "--drain", "0s",
		"--raft-addr", ports[0], "--rpc-addr", ports[1], "--http-addr", ports[2], "--health-addr", ports[3], "--gossip-addr", ports[4])
	return saved, runUntilReady(ctx, cmd, data)
}

// runUntilReady starts a control node, waits until it is ready, and stops it.
func runUntilReady(ctx context.Context, cmd *exec.Cmd, data string) error {
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	// Settings in the environment, such as the object store, are meant for another cluster.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ECS_") })
	// The copy must not call the cluster's webhooks. Programs of earlier releases ignore the variable, but would refuse a flag.
	cmd.Env = append(cmd.Env, "ECS_CONTROL_WEBHOOK_PAUSE=true")
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 20 * time.Second
	if err := cmd.Start(); err != nil {
		return err
	}
	running, stop := context.WithCancelCause(ctx)
	ended := make(chan struct{})
	go func() {
		_ = cmd.Wait() // The log says more than the exit status.
		stop(errors.New("the control node ended"))
		close(ended)
	}()
	err := awaitReady(running, data)
	_ = cmd.Process.Signal(syscall.SIGTERM) // The process may have ended already.
	<-ended
	if err != nil {
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		return fmt.Errorf("%w:\n%s", err, strings.Join(lines[max(0, len(lines)-5):], "\n"))
	}
	return nil
}

// awaitReady waits until the control node with its data in a directory leads and is ready.
func awaitReady(ctx context.Context, data string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("it was not ready within %s; the end of its log", probeTimeout))
	defer cancel()
	client, err := admin.NewClient(data).API()
	if err != nil {
		return err
	}
	defer client.Close()
	for {
		if c, err := client.Cluster(ctx); err == nil && c.Health.Ready && c.Leader == c.Node {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// restoreAlone creates the data directory of a control node that knows no other node. It returns
// the state as it is in the snapshot.
func restoreAlone(data, id, raftAddr, snapshot string) (*state.Snapshot, error) {
	archive, err := os.ReadFile(snapshot)
	if err != nil {
		return nil, err
	}
	store, term, err := load(bytes.NewReader(archive))
	if err != nil {
		return nil, err
	}
	saved := store.Snapshot()
	record, err := withoutAgents(store)
	if err != nil {
		return nil, err
	}
	_, err = restoreLog(data, Identity{id: id}, raftAddr, record, term, slog.New(slog.DiscardHandler))
	return saved, err
}

// withoutAgents marks all agents in a store as having left, and returns the encoded state.
//
// A control node gossips with the agents that its state lists, so the probe would join the live
// cluster. The nodes there would believe that a restored cluster has replaced them: agents would
// end their tasks, and control nodes would refuse to start.
func withoutAgents(store *state.Store) (io.Reader, error) {
	for n := range store.Snapshot().Nodes() {
		leaves := state.ToWire(state.LoseNode{Node: n.ID, Epoch: n.Epoch, Left: true}, time.Now())
		entry, err := proto.Marshal(&ecsv1.Entry{Commands: []*ecsv1.Command{leaves}})
		if err != nil {
			return nil, err
		}
		if _, err := store.Apply(store.Snapshot().Index()+1, entry); err != nil {
			return nil, err
		}
	}
	var changed bytes.Buffer
	return &changed, store.Snapshot().Write(&changed)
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
