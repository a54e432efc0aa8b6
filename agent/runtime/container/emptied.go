package container

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"ecs/agent/runtime/dataset"
	"ecs/internal/task"
)

// emptiedTimeout is how long a data set on a network file system may take to show that it still has files.
const emptiedTimeout = 2 * time.Second

// emptiedDataset returns the name of a data set whose directory in the container has been deleted or has no files, or
// "". A mount keeps its directory when an operator deletes that, and the container then sees an empty one.
func (c *container) emptiedDataset(ctx context.Context) string {
	if len(c.datasets) == 0 {
		return ""
	}
	found := make(chan string, 1)
	// The kernel may not let this goroutine finish until the file system responds, so nobody waits for it for long.
	go func() { found <- c.procs.findEmptied(c.datasets) }()
	select {
	case name := <-found:
		return name
	case <-time.After(emptiedTimeout):
	case <-ctx.Done():
	}
	return ""
}

func (p *processes) findEmptied(datasets []task.DatasetMount) string {
	files, err := p.fileSystem()
	if err != nil {
		return "" // The container has ended, which its caller notices anyway.
	}
	for _, d := range datasets {
		if m, isMounted := files.mountOf(d); isMounted && dataset.MayList(m) && files.isEmpty(m.Point) {
			return d.Name
		}
	}
	return ""
}

// isEmpty reports whether a directory of the container certainly has no entries.
func (f fileSystem) isEmpty(name string) bool {
	dir, err := os.OpenInRoot(f.path("root"), strings.TrimPrefix(name, "/"))
	if err != nil {
		return false
	}
	defer dir.Close()
	_, err = dir.Readdirnames(1)
	return err == io.EOF || errors.Is(err, fs.ErrNotExist) // Reading a deleted directory fails with ENOENT.
}
