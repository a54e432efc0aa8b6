package apitest

import (
	"context"
	"io"
	"time"

	"ecs/proto/api"
)

// someBackups sends the state of a Backend, and only pretends to write to an object store.
type someBackups struct{ of *Backend }

// Send implements cluster.Backups.
func (b someBackups) Send(ctx context.Context, open func() io.Writer) error {
	if err := b.of.Sync(ctx); err != nil {
		return err
	}
	return b.of.Snapshot().Archive(open(), b.of.Info().Term)
}

// Take implements cluster.Backups.
func (b someBackups) Take(ctx context.Context) (api.Backup, error) {
	return api.Backup{ID: "backup-1", Time: time.Now(), Bytes: 1, Key: "0123456789abcdef"}, b.of.Sync(ctx)
}

// Check implements cluster.Backups.
func (someBackups) Check(context.Context, bool) *api.Backups {
	return &api.Backups{Stored: []api.Backup{}}
}

// Remove implements cluster.Backups.
func (b someBackups) Remove(ctx context.Context, _ api.BackupChoice) (api.RemovedBackups, error) {
	return api.RemovedBackups{Removed: []api.Backup{}}, b.of.Sync(ctx)
}
