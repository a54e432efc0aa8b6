package connect

import (
	"context"
	"os"
	"syscall"

	"ecs/internal/objectstore"
)

// Space implements objectstore.Measurable. The blocks that are reserved for root do not count as free.
func (d *directory) Space(ctx context.Context) (objectstore.Space, error) {
	var stat syscall.Statfs_t
	err := d.do(ctx, "measure", ".", func(*os.Root) error { return syscall.Statfs(d.path, &stat) })
	if err != nil {
		return objectstore.Space{}, err
	}
	return objectstore.Space{
		Bytes:      int64(stat.Blocks) * int64(stat.Frsize),
		FreeBytes:  int64(stat.Bavail) * int64(stat.Frsize),
		Inodes:     int64(stat.Files),
		FreeInodes: int64(stat.Ffree),
	}, nil
}
