package upload

import (
	"context"
	"errors"
	"time"

	"ecs/agent/runtime/collect"
	"ecs/internal/objectstore"
	"ecs/internal/shares"
	"ecs/internal/task"
)

// noFallbackTimeout is how long an upload of output files waits for an object store that accepts no data, if the files
// are too large to keep on the node's own disk. Smaller uploads don't need such a long timeout, because they can fall
// back to that disk. The files stay in the container during the wait.
const noFallbackTimeout = 10 * time.Minute

// manyFilesSlots limits how many uploads of more than 65,536 files (task.MaxOutputsEntries) run at once. These uploads
// need much memory: the names of a million files take 40 MB.
//
// Each of these uploads takes one slot of a shares.Pool. The pool lets an owner hold only as many slots as it leaves
// free. So 4 slots allow two uploads for one owner, and three for all owners together.
const manyFilesSlots = 4

// Files is the request to upload the files of a container whose program has ended.
type Files struct {
	From  collect.Source
	Paths []string
	Bytes int64 // Bytes is the maximum size of the tar in which the files are uploaded.
	// ReadTimeout is how long the upload waits for more data from the container before it is cancelled.
	ReadTimeout time.Duration
	// FallbackBytes is the size of the largest tar that the node could keep on its own disk if the upload fails. A tar
	// above this size can go only to the object store, so its upload waits up to 10 minutes (noFallbackTimeout) for the
	// store to recover.
	FallbackBytes int64
}

// Files uploads a container's files as one tar. The error is objectstore.ErrStalled, ErrUnusable, or an error of
// collect.Outputs.
//
// After an error, the result final is true if the caller should not retry. That happens in two cases:
//   - The agent could not open the object store.
//   - The tar is larger than f.FallbackBytes. Such an upload is already allowed to wait for a stalled store for
//     a long time (noFallbackTimeout) before it fails.
func (a *Attempt) Files(ctx context.Context, f Files) (stored task.Outputs, final bool, err error) {
	if a.broken != nil {
		return task.Outputs{}, true, a.broken
	}
	slot := &manyFilesSlot{pool: a.manyFilesPool, owner: a.owner}
	defer slot.release()
	stored, final, err = a.tryFiles(ctx, f, slot)
	if errors.Is(err, errNoSlot) {
		// Only a few uploads with very many files (over task.MaxOutputsEntries) may run at once. This upload has that
		// many files, and no slot was free. Wait for a slot, and then start the upload again. Waiting in the middle of
		// the upload would tie up one of the node's few upload buffers.
		if err = slot.await(ctx); err == nil {
			stored, final, err = a.tryFiles(ctx, f, slot)
		}
	}
	if err != nil {
		a.failed(task.StreamOutputs, err)
	}
	return stored, final, err
}

func (a *Attempt) tryFiles(ctx context.Context, f Files,
	slot *manyFilesSlot) (stored task.Outputs, final bool, err error) {
	name := objectstore.NewName(task.StreamOutputs)
	// The Writer must use ctx, not readCtx below. readCtx is cancelled when reading the files times out, but
	// collect.Outputs may then still need to write the end of the tar.
	to := &sink{manyFilesSlot: slot, to: a.uploader.Writer(ctx, a.owner, a.folder, name, 0),
		fallbackBytes: f.FallbackBytes, readTimeout: f.ReadTimeout}
	defer to.to.Discard()
	readCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	to.readTimer = time.AfterFunc(f.ReadTimeout, func() { cancel(collect.ErrTimeout) })
	defer to.readTimer.Stop()
	limits := collect.Limits{Bytes: f.Bytes, Entries: task.MaxStoredEntries}
	if stored, err = collect.Outputs(readCtx, f.From, f.Paths, to, limits); err == nil {
		err = to.to.Close()
	}
	if err != nil {
		return task.Outputs{}, to.fallbackBytes < 0, err
	}
	stored.Stored = name
	return stored, false, nil
}

var errNoSlot = errors.New("other tasks are uploading very many files")

// manyFilesSlot tracks whether one upload has permission to include more than task.MaxOutputsEntries (65,536) files.
// Such uploads need much memory, so each must first take one of the few slots in pool, which acts as a semaphore.
type manyFilesSlot struct {
	pool  *shares.Pool
	owner string
	held  bool
}

// OnManyEntries takes a slot without waiting, or returns errNoSlot if none is available. It implements
// collect.ManyEntriesSink, and is called when the upload exceeds task.MaxOutputsEntries files.
func (s *manyFilesSlot) OnManyEntries() error {
	if s.held = s.held || s.pool.Take(s.owner, 1); !s.held {
		return errNoSlot
	}
	return nil
}

func (s *manyFilesSlot) await(ctx context.Context) error {
	if s.held = s.pool.Await(ctx, s.owner, 1) == nil; !s.held {
		return context.Cause(ctx)
	}
	return nil
}

func (s *manyFilesSlot) release() {
	if s.held {
		s.pool.Release(s.owner, 1)
	}
}

// sink writes a tar to the object store.
type sink struct {
	*manyFilesSlot
	to *objectstore.Writer
	// fallbackBytes is how many more bytes of the tar the node could keep on its own disk if the upload fails. It is
	// negative once the tar is too large.
	fallbackBytes int64
	readTimeout   time.Duration
	// readTimer cancels the reading of the files if no data arrives for readTimeout. It is stopped while a write waits
	// for the object store.
	readTimer *time.Timer
}

// Reserve counts n more bytes of the tar, and always returns true. It implements collect.Sink.
//
// If the upload fails, the node normally keeps the tar on its own disk. Once the tar is too large for that, Reserve
// makes the upload wait longer, up to 10 minutes, for an object store that accepts no data.
func (s *sink) Reserve(n int64) bool {
	if s.fallbackBytes -= n; s.fallbackBytes < 0 {
		s.to.Patience = noFallbackTimeout
	}
	return true
}

// Write sends p to the object store. It implements collect.Sink.
func (s *sink) Write(p []byte) (int, error) {
	s.readTimer.Stop()
	defer s.readTimer.Reset(s.readTimeout)
	return s.to.Write(p)
}
