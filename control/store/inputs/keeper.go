// Package inputs keeps the files that callers send for tasks and batches, and gives them to each attempt. On any control node, a Keeper
// writes the files to the object store. On the leader, a Sender delivers them to the attempts, so that the caller need not.
//
// The Keeper collects each object before it uploads it, so that a slow caller holds none of the buffers for uploads.
// The Sender never takes an attempt away from a caller who is sending the files again. The retry of a batch gets a copy
// of the files in its own folder, and the first batch is kept until that copy is complete.
package inputs

import (
	"context"
	"errors"
	"io"
	"log/slog"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// Log is the replicated log; see peer.Client.
type Log interface {
	Snapshot() *state.Snapshot
	Change(ctx context.Context, cmd state.Command, what string) error
}

// Keeper writes tars to the object store. Its methods are safe for concurrent use.
type Keeper struct {
	store  *objects.Store
	log    Log
	logger *slog.Logger
}

// NewKeeper returns a Keeper. store is nil if the cluster has none.
func NewKeeper(store *objects.Store, log Log, logger *slog.Logger) *Keeper {
	return &Keeper{store: store, log: log, logger: logger}
}

// HasStore reports whether this node was given an object store.
func (k *Keeper) HasStore() bool { return k.store.Configured() }

// Upload is one tar, or one bundle of them, on its way to the store and into the state. One goroutine at a time may use it,
// and must call Close in the end.
type Upload struct {
	keeper *Keeper
	ctx    context.Context
	of     task.ID
	name   string
	stream *objects.Upload
	inUse  bool // the state refers to the objects, or may do so
}

// Begin returns an upload of the files for a task, or for the template of a batch. ctx is as for objects.Store.Begin.
func (k *Keeper) Begin(ctx context.Context, of *task.Task) *Upload {
	name := objectstore.NewName("files")
	return &Upload{keeper: k, ctx: ctx, of: of.ID, name: name, stream: k.store.Begin(ctx, of.Owner, of.ID, name)}
}

// KeepForBatch stores a tar as the shared files of a batch. It stops early if the batch no longer waits for files. ctx is as for Begin, and
// an error comes from the reader or from Upload.Commit.
func (k *Keeper) KeepForBatch(ctx context.Context, b *state.Batch, tar io.Reader) error {
	u := k.Begin(ctx, b.Template)
	defer u.Close()
	err := u.add(tar, (*state.Batch).AwaitsFiles)
	if err == nil {
		return u.Commit()
	}
	if b = k.log.Snapshot().BatchOrInput(b.ID()); b != nil && b.Template.StoredFiles != nil {
		return nil // another upload was first
	}
	return err
}

// add copies a tar into the upload for a batch. It fails with state.ErrFilesNotAwaited as soon as the callback returns false.
func (u *Upload) add(tar io.Reader, wanted func(*state.Batch) bool) error {
	for {
		if b := u.keeper.log.Snapshot().BatchOrInput(u.of); b == nil || !wanted(b) {
			return state.ErrFilesNotAwaited
		}
		if done, err := u.stream.ReadOnce(tar); done || err != nil {
			return err
		}
	}
}

// Write adds p to the tar. It never fails, so that the tar can go on to an agent without the store.
func (u *Upload) Write(p []byte) (int, error) {
	_, _ = u.stream.Write(p) // Commit reports the error
	return len(p), nil
}

// Commit finishes the upload and records it in the state. It also returns nil if an earlier upload has already supplied the files. The error
// is state.ErrFilesNotAwaited, or comes from objects.Upload.Finish or Log.Change.
func (u *Upload) Commit() error {
	files := task.StoredFiles{Name: u.name, Bytes: u.stream.Size()}
	if err := u.record(state.NoteStoredFiles{Of: u.of, Files: files}); err != nil {
		return err
	}
	sn := u.keeper.log.Snapshot()
	now := sn.Task(u.of)
	if b := sn.BatchOrInput(u.of); b != nil {
		now = b.Template
	}
	u.inUse = now != nil && now.StoredFiles != nil && *now.StoredFiles == files
	return nil
}

// record finishes the upload, and then commits the command that says so.
func (u *Upload) record(note state.Command) error {
	if err := u.stream.Finish(); err != nil {
		return err
	}
	err := u.keeper.log.Change(u.ctx, note, "record the files of "+string(u.of))
	// After any other error than these refusals, the command may still be committed.
	u.inUse = !errors.Is(err, state.ErrFilesNotAwaited) && !errors.Is(err, &task.Error{Code: task.CodeForbidden})
	return err
}

// Close frees the memory and deletes the objects of a tar that is not in use, so that repeated uploads can't fill the store.
func (u *Upload) Close() {
	if u.inUse { // Finish has freed the memory
		return
	}
	if err := u.stream.Discard(); err != nil && u.ctx.Err() == nil {
		u.keeper.logger.WarnContext(u.ctx, "could not delete the objects of an upload that is not used; they go with their folder", "folder", u.of, "err", err)
	}
}
