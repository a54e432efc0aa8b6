package container

import (
	"context"
	"os"

	"ecs/agent/runtime/overlaymount"
)

// These limits apply to the hard links that restoreLinks restores. They are low because each start copies these files,
// and each pause stores them again.
const (
	maxRestoredNames = 2000
	maxRestoredBytes = 16 << 20
)

// restoreLinks keeps the hard links of a sandbox's saved files intact if the container's overlay would break them. That
// is so in all containers of Docker Engine. restoreLinks must be called before any command can run.
func (c *container) restoreLinks(ctx context.Context) error {
	files, err := c.procs.fileSystem()
	if err != nil || os.Geteuid() != 0 || files.upperDir() == "" {
		return nil // The container has no overlay, or the agent cannot reach it.
	}
	layers, err := c.backend.Layers(ctx, files.rootMount())
	if err != nil || overlaymount.IndexOf(files.rootMount(), layers.Base) != "" {
		return err
	}
	budget := overlaymount.LinkBudget{Names: maxRestoredNames, Bytes: maxRestoredBytes}
	if disk := c.resources.Disk; disk > 0 {
		// The copies count as written by the sandbox, and so do their directories. They must leave it space to work.
		const blockBytes = 4 << 10
		budget.Names = int(min(maxRestoredNames, disk/4/blockBytes))
		budget.Bytes = min(maxRestoredBytes, disk/4)
	}
	return overlaymount.Relink(ctx, files.path("root"), layers.ImageDirs(), budget)
}
