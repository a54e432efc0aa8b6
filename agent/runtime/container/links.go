package container

import (
	"context"
	"os"

	"ecs/agent/runtime/overlaymount"
)

// These limits apply to the files that restoreFiles copies. They are low because each start copies these files,
// and each pause stores them again.
const (
	maxRestoredNames = 2000
	maxRestoredBytes = 16 << 20
)

// restoreFiles keeps the hard links of a sandbox's saved files intact if the container's overlay would break them. That
// is so in all containers of Docker Engine. It also keeps a later write from filling the holes of scattered files.
// restoreFiles must be called before any command can run.
func (c *container) restoreFiles(ctx context.Context) error {
	files, err := c.procs.fileSystem()
	if err != nil || os.Geteuid() != 0 || files.upperDir() == "" {
		return nil // The container has no overlay, or the agent cannot reach it.
	}
	layers, err := c.backend.Layers(ctx, files.rootMount())
	if err != nil {
		return err
	}
	budget := overlaymount.LinkBudget{Names: maxRestoredNames, Bytes: maxRestoredBytes}
	if disk := c.resources.Disk; disk > 0 {
		// The copies count as written by the sandbox, and so do their directories. They must leave it space to work.
		const blockBytes = 4 << 10
		budget.Names = int(min(maxRestoredNames, disk/4/blockBytes))
		budget.Bytes = min(maxRestoredBytes, disk/4)
	}
	root, dirs := files.path("root"), layers.ImageDirs()
	hasIndex := overlaymount.IndexOf(files.rootMount(), layers.Base) != ""
	err = overlaymount.CopyUpScattered(ctx, root, dirs, hasIndex, budget.Bytes)
	if err != nil || hasIndex {
		return err
	}
	return overlaymount.Relink(ctx, root, dirs, budget)
}
