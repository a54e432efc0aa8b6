package devcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"ecs/internal/wait"
)

// process is one process of a cluster, with the absolute paths of its files.
type process struct {
	name, binary          string
	dir, config, log, pid string
}

func isAgent(p process) bool  { return p.binary == agentBinary }
func isDaemon(p process) bool { return p.binary != fenceBinary }

// start starts the process in a new session, so that it outlives this program and does not
// receive its Ctrl-C. nodes is the number of nodes that share the machine.
func (p process) start(binaries string, nodes int) error {
	log, err := os.OpenFile(p.log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(binaries, p.binary), "--config", p.config)
	cmd.Dir = p.dir
	cmd.Stdout, cmd.Stderr = log, log
	// Settings in the environment are meant for another cluster.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ECS_") })
	if err := startDetached(nodes, cmd); err != nil {
		return fmt.Errorf("start %s: %w", p.name, err)
	}
	err = os.WriteFile(p.pid, fmt.Appendln(nil, cmd.Process.Pid), 0o600)
	return errors.Join(err, cmd.Process.Release())
}

// ended reports whether the process has ended after it was started. It uses the pid file, because
// a process that has only just started may not have its command line yet.
func (p process) ended() bool {
	text, err := os.ReadFile(p.pid)
	if err != nil {
		return true
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return true
	}
	proc, err := procfs.NewProc(pid)
	if err != nil {
		return true
	}
	stat, err := proc.Stat()
	return err != nil || stat.State == "Z" || stat.State == "X"
}

// logTail returns the last lines of the process's log.
func (p process) logTail() string {
	const lines = 12
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// group is a set of processes that are started, watched and ended together.
type group []process

// only returns the processes for which keep returns true.
func (g group) only(keep func(process) bool) group {
	return slices.DeleteFunc(slices.Clone(g), func(p process) bool { return !keep(p) })
}

// start starts the processes in order.
func (g group) start(binaries string, nodes int) error {
	for _, p := range g {
		if err := p.start(binaries, nodes); err != nil {
			return err
		}
	}
	return nil
}

// running returns the pids of the running processes by name. A zombie has no command line, so it
// does not count.
func (g group) running() (map[string]int, error) {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil, err
	}
	all, err := proc.AllProcs()
	if err != nil {
		return nil, fmt.Errorf("list processes: %w", err)
	}
	ours := make(map[string]string) // names of processes, by the path of their settings
	for _, p := range g {
		ours[p.config] = p.name
	}
	pids := make(map[string]int)
	for _, p := range all {
		args, err := p.CmdLine()
		if err != nil || len(args) != 3 || args[1] != "--config" {
			continue
		}
		if name, ours := ours[args[2]]; ours {
			pids[name] = p.PID
		}
	}
	return pids, nil
}

// checkAlive returns an error, with the end of its log, if one of the processes has ended.
func (g group) checkAlive() error {
	running, err := g.running()
	if err != nil {
		return err
	}
	for _, p := range g {
		if running[p.name] == 0 && p.ended() {
			return fmt.Errorf("%s ended unexpectedly; the end of its log:\n%s", p.name, p.logTail())
		}
	}
	return nil
}

// end sends a signal to the processes that run, and waits for them as awaitEnd does.
func (g group) end(ctx context.Context, s syscall.Signal, timeout time.Duration) error {
	pids, err := g.running()
	if err != nil {
		return err
	}
	for _, p := range g {
		if pid := pids[p.name]; pid != 0 {
			if err := kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
				return fmt.Errorf("end %s (process %d): %w", p.name, pid, err)
			}
		}
	}
	return g.awaitEnd(ctx, timeout)
}

// awaitEnd waits until none of the processes runs. The timeout is not an error, because the
// caller goes on with a stronger signal.
func (g group) awaitEnd(ctx context.Context, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		if running, err := g.running(); err != nil || len(running) == 0 {
			return err
		}
		if err := wait.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// stop ends the processes of a whole cluster. Agents go first, while they can still report to the
// control nodes, and fences go last. grace is how long daemons may take after SIGTERM.
func (g group) stop(ctx context.Context, grace time.Duration) error {
	for _, step := range []struct {
		which   group
		signal  syscall.Signal
		timeout time.Duration
	}{
		{g.only(isAgent), syscall.SIGTERM, grace},
		{g.only(isDaemon), syscall.SIGTERM, grace},
		{g.only(isDaemon), syscall.SIGKILL, killTimeout},
		{g, syscall.SIGTERM, killTimeout},
		{g, syscall.SIGKILL, killTimeout},
	} {
		if err := step.which.end(ctx, step.signal, step.timeout); err != nil {
			return err
		}
	}
	left, err := g.running()
	if err == nil && len(left) > 0 {
		err = fmt.Errorf("these processes did not end: %v", left)
	}
	return err
}
