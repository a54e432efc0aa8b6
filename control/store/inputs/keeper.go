// Package inputs keeps the files that callers send for tasks and batches, and gives them to each
// attempt. On any control node, a Keeper writes them to the object store. On the leader, a Sender
// does for the attempts what a caller would do otherwise.
package inputs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"time"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
)

const (
	// allMemory is the memory that the uploads of all owners share on this node.
	allMemory = 256 << 20
	// firstRoom is the memory with which an upload begins. It doubles up to smallRoom, and then becomes the
	// size of an object at once. So the uploads that wait for memory hold little, and the others can end.
	firstRoom, smallRoom = 64 << 10, 512 << 10
	// memoryWithin is how long an upload waits for others to free their memory.
	memoryWithin = 10 * time.Second
	// deleteWithin limits each request that removes the objects of a failed upload.
	deleteWithin = 5 * time.Second
)

var (
	// ErrNoStore means that the cluster has no object store.
	ErrNoStore = errors.New("the cluster has no object store")
	// ErrBusy means that the owner's uploads to this node use its whole share of the memory.
	ErrBusy = errors.New("this node is receiving too many files at once")
	// ErrEmpty means that an upload had no content.
	ErrEmpty = errors.New("the tar is empty")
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
	memory *shares.Pool
	// parts are spare buffers for whole objects. The page faults of a new one cost more than filling it.
	parts sync.Pool
}

type wholePart [objectstore.PartBytes]byte

// NewKeeper returns a Keeper. store is nil if the cluster has none.
func NewKeeper(store *objects.Store, log Log, logger *slog.Logger) *Keeper {
	return &Keeper{store: store, log: log, logger: logger, memory: shares.NewPool(allMemory),
		parts: sync.Pool{New: func() any { return new(wholePart) }}}
}

// HasStore reports whether this node was given an object store.
func (k *Keeper) HasStore() bool { return k.store.Configured() }

// Upload is one tar, or one bundle of them, on its way to the store. After an error it takes nothing more. One goroutine at a
// time may use it, and must call Close in the end.
type Upload struct {
	keeper *Keeper
	ctx    context.Context
	of     *task.Task
	folder objectstore.Folder
	files  task.StoredFiles

	// part collects the next object. The writer would hold one of the node's few buffers for as long as
	// a slow caller takes to fill it, so it gets only whole objects.
	part   []byte
	writer *objectstore.Writer // nil: the store has got nothing
	err    error
	inUse  bool // the state refers to the objects, or may do so
}

// Begin returns an upload of the files for a task, or for the template of a batch. If ctx ends, objects
// may remain until their folder is deleted, so a caller of the API must not be able to end it.
func (k *Keeper) Begin(ctx context.Context, of *task.Task) *Upload {
	u := &Upload{keeper: k, ctx: ctx, of: of, files: task.StoredFiles{Name: objectstore.NewName("files")}}
	var ok bool
	if u.folder, ok = k.store.Folder(of.ID); !ok {
		u.err = ErrNoStore
	}
	return u
}

// KeepForBatch stores what tar has as the files of a batch. It stops early if the batch no longer waits
// for them. ctx is as for Begin, and the errors are those of tar and of Upload.Commit.
func (k *Keeper) KeepForBatch(ctx context.Context, b *state.Batch, tar io.Reader) error {
	u := k.Begin(ctx, b.Template)
	defer u.Close()
	err := u.add(tar, (*state.Batch).AwaitsFiles)
	if err == nil {
		return u.Commit()
	}
	if b = k.log.Snapshot().Batch(b.ID()); b != nil && b.Template.StoredFiles != nil {
		return nil // another upload was first
	}
	return err
}

// add copies a tar into the upload for a batch. It fails with state.ErrFilesNotAwaited as soon as wanted is false for the batch.
func (u *Upload) add(tar io.Reader, wanted func(*state.Batch) bool) error {
	for {
		if b := u.keeper.log.Snapshot().Batch(u.of.ID); b == nil || !wanted(b) {
			return state.ErrFilesNotAwaited
		}
		room := u.room()
		if u.err != nil {
			return u.err
		}
		n, err := tar.Read(room)
		u.part = u.part[:len(u.part)+n]
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// size returns how many bytes the upload has taken.
func (u *Upload) size() int64 { return u.files.Bytes + int64(len(u.part)) }

// Write adds p to the tar. It blocks while the store is behind, but not for long. It never fails, so that
// the tar can go on to an agent without the store. Commit reports the error.
func (u *Upload) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0 && u.err == nil; {
		n := copy(u.room(), rest)
		u.part, rest = u.part[:len(u.part)+n], rest[n:]
	}
	if u.err != nil {
		u.free()
	}
	return len(p), nil
}

// room returns the unused end of part, which is empty only after an error.
func (u *Upload) room() []byte {
	switch {
	case u.err != nil:
	case len(u.part) == objectstore.PartBytes:
		u.flush()
	case len(u.part) == cap(u.part):
		u.grow()
	}
	return u.part[len(u.part):cap(u.part)]
}

func (u *Upload) grow() {
	room := max(firstRoom, 2*cap(u.part))
	if room > smallRoom {
		room = objectstore.PartBytes
	}
	ctx, cancel := context.WithTimeout(u.ctx, memoryWithin)
	defer cancel()
	if u.keeper.memory.Await(ctx, u.of.Owner, int64(room-cap(u.part))) != nil {
		u.err = ErrBusy
		return
	}
	if room == objectstore.PartBytes {
		u.part = append(u.keeper.parts.Get().(*wholePart)[:0], u.part...)
	} else {
		u.part = append(make([]byte, 0, room), u.part...)
	}
}

func (u *Upload) free() {
	u.keeper.memory.Release(u.of.Owner, int64(cap(u.part)))
	if cap(u.part) == objectstore.PartBytes {
		u.keeper.parts.Put((*wholePart)(u.part[:cap(u.part)]))
	}
	u.part = nil
}

func (u *Upload) flush() {
	if u.writer == nil {
		u.writer = u.keeper.store.Uploader().Writer(u.ctx, u.of.Owner, u.folder, u.files.Name, 0)
	}
	u.files.Bytes += int64(len(u.part))
	_, u.err = u.writer.Write(u.part)
	u.part = u.part[:0]
}

// Commit returns nil when the store has the tar, or that of an earlier upload, and the state says so. The
// error is ErrNoStore, ErrBusy, ErrEmpty, state.ErrFilesNotAwaited, or one of the store or of the log.
func (u *Upload) Commit() error {
	if err := u.record(state.NoteStoredFiles{Of: u.of.ID, Files: task.StoredFiles{Name: u.files.Name, Bytes: u.size()}}); err != nil {
		return err
	}
	sn := u.keeper.log.Snapshot()
	now := sn.Task(u.of.ID)
	if b := sn.Batch(u.of.ID); b != nil {
		now = b.Template
	}
	u.inUse = now != nil && now.StoredFiles != nil && *now.StoredFiles == u.files
	return nil
}

// finish waits until the store has the whole upload.
func (u *Upload) finish() error {
	if u.err != nil || u.size() == 0 {
		return cmp.Or(u.err, ErrEmpty)
	}
	u.flush()
	u.free()
	return cmp.Or(u.err, u.writer.Close())
}

// record finishes the upload, and then commits the command that says so.
func (u *Upload) record(note state.Command) error {
	if err := u.finish(); err != nil {
		return err
	}
	err := u.keeper.log.Change(u.ctx, note, "record the files of "+string(u.of.ID))
	// After any other error than these refusals, the command may still be committed.
	u.inUse = !errors.Is(err, state.ErrFilesNotAwaited) && !errors.Is(err, &task.Error{Code: task.CodeForbidden})
	return err
}

// Close frees the memory. Unless the tar is in use, it also deletes its objects, so that repeated uploads
// can't fill the store.
func (u *Upload) Close() {
	u.free()
	if u.writer == nil {
		return
	}
	// A request that was only cancelled could create its object after the deletion. A store that has stalled
	// would delay the caller once more, so its objects go with their folder.
	if err := u.writer.Close(); u.inUse || errors.Is(err, objectstore.ErrStalled) {
		return
	}
	if err := u.delete(); err != nil && u.ctx.Err() == nil {
		u.keeper.logger.WarnContext(u.ctx, "could not delete the objects of an upload that is not used; they go with their folder", "folder", u.folder.Path, "err", err)
	}
}

func (u *Upload) delete() error {
	ctx, cancel := context.WithCancel(u.ctx)
	defer cancel()
	silence := time.AfterFunc(deleteWithin, cancel)
	defer silence.Stop()
	for name, err := range u.folder.Store.List(ctx, u.folder.Path+"/") {
		if err == nil && strings.HasPrefix(name, u.files.Name+".") {
			err = u.folder.Store.Delete(ctx, u.folder.Path+"/"+name)
		}
		if err != nil {
			return fmt.Errorf("delete %s: %w", u.files.Name, err)
		}
		silence.Reset(deleteWithin)
	}
	return nil
}
