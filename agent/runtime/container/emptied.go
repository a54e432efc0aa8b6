package container

import (
	"context"
	"errors"
	"os"
	"strings"

	"ecs/agent/runtime/dataset"
	"ecs/internal/task"
)

// emptiedDataset returns the name of a data set whose directory in the container is deleted, has no files, or is being
// deleted, or "". A mount keeps its directory when an operator deletes that, and the container then sees an empty one.
func (c *container) emptiedDataset(ctx context.Context) string {
	for _, d := range c.datasets {
		if dataset.IsDeleted(ctx, func() (*os.File, error) { return c.procs.openDataset(d) }) {
			return d.Name
		}
	}
	return ""
}

// openDataset opens the directory that the container sees, if that may be listed.
func (p *processes) openDataset(d task.DatasetMount) (*os.File, error) {
	files, err := p.fileSystem()
	if err != nil {
		return nil, err
	}
	m, isMounted := files.mountOf(d)
	if !isMounted || !dataset.MayList(m) {
		return nil, errors.ErrUnsupported
	}
	return os.OpenInRoot(files.path("root"), strings.TrimPrefix(m.Point, "/"))
}
