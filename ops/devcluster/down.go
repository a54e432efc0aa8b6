package devcluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"al.essio.dev/pkg/shellescape"

	"ecs/agent/runtime/docker"
)

// The time limits of the steps of Down.
const (
	termWithin    = 12 * time.Second // first for agents, then for control nodes
	killWithin    = 5 * time.Second
	cleanupWithin = 30 * time.Second
	downWithin    = 2*termWithin + 3*killWithin + cleanupWithin
)

// Down stops the cluster in dir and removes all of it: processes, containers, network,
// files. It may be repeated, and also works for incomplete clusters. The error describes
// what could not be removed.
func Down(ctx context.Context, dir string) error {
	c, err := open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return noCluster(dir)
	}
	if err != nil {
		return err
	}
	return c.down(ctx)
}

// noCluster returns nil if the directory is missing or empty. Otherwise it returns an
// error, because the files there do not belong to a cluster.
func noCluster(dir string) error {
	if dir == "" {
		dir = DefaultDir
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s does not contain a cluster: nothing was removed", dir)
	}
	return err
}

func (c *cluster) down(ctx context.Context) error {
	if err := c.stop(ctx); err != nil {
		return fmt.Errorf("the cluster in %s is still running: %w", c.dir, err)
	}
	if err := c.cleanEngine(ctx); err != nil {
		// The next attempt needs the cluster's record.
		return errors.Join(
			fmt.Errorf("containers or networks labelled ecs.cluster=%s may be left on the engine: %w", c.Name, err),
			fmt.Errorf("once it answers, run `ecsctl dev down --dir %s` again", shellescape.Quote(c.dir)),
			c.removeFiles(recordFile))
	}
	if err := c.removeFiles(""); err != nil {
		return fmt.Errorf("remove the cluster's files: %w", err)
	}
	return nil
}

// stop ends the processes: agents first, while they can still report to control nodes,
// and fences last.
func (c *cluster) stop(ctx context.Context) error {
	agents := func(p process) bool { return p.binary == agentBinary }
	nodes := func(p process) bool { return p.binary != fenceBinary }
	all := func(process) bool { return true }
	for _, step := range []struct {
		signal syscall.Signal
		which  func(process) bool
		within time.Duration
	}{
		{syscall.SIGTERM, agents, c.timeout},
		{syscall.SIGTERM, nodes, c.timeout},
		{syscall.SIGKILL, nodes, killWithin},
		{syscall.SIGTERM, all, killWithin},
		{syscall.SIGKILL, all, killWithin},
	} {
		sent, err := c.signal(step.signal, step.which)
		if err != nil {
			return err
		}
		if sent == 0 {
			continue
		}
		if err := c.waitGone(ctx, step.which, step.within); err != nil {
			return err
		}
	}
	left, err := c.running()
	if err == nil && len(left) > 0 {
		err = fmt.Errorf("these processes did not end: %v", left)
	}
	return err
}

// waitGone waits for a limited time until none of the chosen processes is running.
func (c *cluster) waitGone(ctx context.Context, which func(process) bool, within time.Duration) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	late := time.NewTimer(within)
	defer late.Stop()
	for {
		running, err := c.running()
		if err != nil {
			return err
		}
		gone := true
		for _, p := range c.processes() {
			gone = gone && !(which(p) && running[p.name] != 0)
		}
		if gone {
			return nil
		}
		select {
		case <-tick.C:
		case <-late.C:
			return nil // the next step uses a stronger signal
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// cleanEngine removes what agents left in the engine. If no agent was ever started there
// is nothing to remove.
func (c *cluster) cleanEngine(ctx context.Context) error {
	if !c.usedEngine() {
		return nil
	}
	engine, err := newEngine(c.DockerHost)
	if err != nil {
		return err
	}
	defer engine.Close()
	ctx, cancel := context.WithTimeout(ctx, cleanupWithin)
	defer cancel()
	_, err = docker.Cleanup(ctx, engine, c.Name)
	return err
}

func (c *cluster) usedEngine() bool {
	entries, err := os.ReadDir(c.dir)
	// An earlier down was interrupted before it cleaned the engine, and left only the
	// record.
	broken := err != nil || len(entries) == 1
	if c.HadAgents {
		return true
	}
	for _, n := range c.Nodes {
		if n.Role == roleAgent && (broken || c.started(n)) {
			return true
		}
	}
	return false
}

// removeFiles removes everything in the cluster's directory except keep. If nothing is
// kept and the directory was created for the cluster, it is removed too. The record is
// removed last, so that an interrupted removal can be repeated.
func (c *cluster) removeFiles(keep string) error {
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == recordFile || e.Name() == keep {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.dir, e.Name())); err != nil {
			return err
		}
	}
	if keep == recordFile {
		return nil
	}
	if err := os.Remove(c.path(recordFile)); err != nil {
		return err
	}
	if c.MadeDir {
		return os.Remove(c.dir)
	}
	return nil
}
