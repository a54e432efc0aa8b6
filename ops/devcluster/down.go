package devcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"al.essio.dev/pkg/shellescape"
)

// The time limits of the steps of Down.
const (
	termTimeout    = 12 * time.Second // first for agents, then for control nodes
	killTimeout    = 5 * time.Second
	cleanupTimeout = 2 * time.Minute // an agent may have left a thousand containers
	downTimeout    = 2*termTimeout + 3*killTimeout + cleanupTimeout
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
	c.api().endSandboxes(ctx)
	return c.down(ctx, termTimeout)
}

// noCluster returns nil if the directory is missing or empty. Otherwise it returns an
// error, because the files there do not belong to a cluster.
func noCluster(dir string) error {
	dir = cmp.Or(dir, DefaultDir)
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && len(entries) > 0 {
		err = fmt.Errorf("%s does not contain a cluster: nothing was removed", dir)
	}
	return err
}

func (c *cluster) down(ctx context.Context, grace time.Duration) error {
	if err := c.processes(c.Nodes...).stop(ctx, grace); err != nil {
		return fmt.Errorf("the cluster in %s is still running: %w", c.dir, err)
	}
	var err error
	if c.usedEngine() {
		for _, host := range c.engines() {
			err = errors.Join(err, cleanEngine(ctx, host, c.Name, ""))
		}
	}
	if err != nil {
		// The next attempt needs the cluster's record.
		return errors.Join(
			fmt.Errorf("containers or networks labelled ecs.cluster=%s may be left on the engine: %w", c.Name, err),
			fmt.Errorf("once that is fixed, run `ecsctl dev down --dir %s` again", shellescape.Quote(c.dir)),
			c.removeFiles(true))
	}
	if err := c.removeFiles(false); err != nil {
		return fmt.Errorf("remove the cluster's files: %w", err)
	}
	return nil
}

// usedEngine reports whether an agent may have left something in the engine.
func (c *cluster) usedEngine() bool {
	entries, err := os.ReadDir(c.dir)
	// If only the record is left, an earlier Down has removed the logs but failed to clean the engine.
	unknown := err != nil || len(entries) == 1
	return c.HadAgents || len(c.FormerEngines) > 0 || slices.ContainsFunc(c.Nodes, func(n node) bool {
		_, err := os.Stat(c.daemon(n).log) // Every daemon that was started has a log.
		return n.Role == roleAgent && (unknown || !errors.Is(err, fs.ErrNotExist))
	})
}

// removeFiles empties the cluster's directory, and removes it if it was created for the cluster.
// The record goes last, so that an interrupted removal can be repeated.
func (c *cluster) removeFiles(keepRecord bool) error {
	entries, err := os.ReadDir(c.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if e.Name() == recordFile {
			continue
		}
		if err := os.RemoveAll(filepath.Join(c.dir, e.Name())); err != nil {
			return err
		}
	}
	if keepRecord {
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
