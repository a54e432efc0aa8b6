package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"ecs/internal/pki/clusterfiles"
	"ecs/ops/usage"
)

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

// Probe tests a backup. It makes a Copy in a temporary directory and runs the program
// ecs-control there, on loopback ports, until it is ready.
func Probe(ctx context.Context, binary string, saved *Contents) (err error) {
	dir, err := os.MkdirTemp("", "ecs-probe-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	sealKey, data := filepath.Join(dir, clusterfiles.SealKey), filepath.Join(dir, "data")
	if err := os.WriteFile(sealKey, clusterfiles.EncodeKey(saved.seal), 0o600); err != nil {
		return err
	}
	ports, err := freePorts(5)
	if err != nil {
		return err
	}
	if _, err := writeCopy(data, ports[0], saved.store, saved.term, slog.New(slog.DiscardHandler), storeSetting); err != nil {
		return err
	}
	// A node reads the settings beside --cert. Those of the backup or of this machine may name an
	// object store, for which this user need not have credentials.
	own, _ := clusterfiles.OfCopy(data)
	cmd := exec.CommandContext(ctx, binary, "--data-dir", data, "--name", "probe", "--zone", "probe", "--bootstrap-expect", "0", "--advertise", "127.0.0.1",
		"--ca", own.CA, "--cert", own.Cert, "--key", own.Key, "--gossip-key", own.GossipKey,
		"--seal-key", sealKey, "--htpasswd", "", "--audit-log", "", "--drain", "0s",
		"--raft-addr", ports[0], "--rpc-addr", ports[1], "--http-addr", ports[2], "--health-addr", ports[3], "--gossip-addr", ports[4])
	return runUntilReady(ctx, cmd, data)
}

// runUntilReady starts a control node, waits until it is ready, and stops it.
func runUntilReady(ctx context.Context, cmd *exec.Cmd, data string) error {
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	// Settings in the environment, such as the object store, are meant for another cluster.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ECS_") })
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
	err := awaitReady(running, data, nil)
	_ = cmd.Process.Signal(syscall.SIGTERM) // The process may have ended already.
	<-ended
	if err != nil {
		lines := strings.Split(strings.TrimSpace(log.String()), "\n")
		return fmt.Errorf("%w; the end of its log:\n%s", err, strings.Join(lines[max(0, len(lines)-5):], "\n"))
	}
	return nil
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
