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

// noFallbackTimeout is how long the upload of a large tar waits while the object store accepts no data. Normally a
// failed upload falls back to the node's own disk. This long timeout applies only if the tar is too large for that
// fallback. The files stay in the container during the wait.
const noFallbackTimeout = 10 * time.Minute

// manyFilesSlots limits the concurrent uploads of more than task.MaxOutputsEntries files. These uploads need much
// memory: the names of a million files take 40 MB.
//
// Each of these uploads takes one slot of a shares.Pool. With 4 slots, one owner can run two uploads, and all owners
// together three. The reason is the pool's rule: after an owner has taken a slot, the pool must still have at least as
// many free slots as that owner holds.
const manyFilesSlots = 4

// Files is the request to upload the files of a container whose program has ended.
type Files struct {
	From  collect.Source
	Paths []string
	Bytes int64 // Bytes is the maximum size of the tar in which the files are uploaded.
	// ReadTimeout is how long the upload waits for more data from the container before it is cancelled.
	ReadTimeout time.Duration
	// FallbackBytes is how many bytes the node could keep on its own disk as a fallback if the upload fails. A larger
	// tar has no fallback, so its upload waits up to noFallbackTimeout for the object store to recover.
	FallbackBytes int64
}

// Files uploads a container's files as one tar. The error is objectstore.ErrStalled, ErrUnusable, or an error of
// collect.Outputs.
//
// After an error, final is true if the caller should not retry. There are two such cases:
//   - The object store is unusable.
//   - The tar is larger than f.FallbackBytes, so the upload has already used the long noFallbackTimeout.
func (a *Attempt) Files(ctx context.Context, f Files) (stored task.Outputs, final bool, err error) {
	if a.broken != nil {
		return task.Outputs{}, true, a.broken
	}
	slot := &manyFilesSlot{pool: a.manyFilesPool, owner: a.owner}
	defer slot.release()
	stored, final, err = a.tryFiles(ctx, f, slot)
	if errors.Is(err, errNoSlot) {
		// The upload has too many files to run without a slot. Wait for one, and then start over. Waiting in the middle
		// of the upload would tie up one of the node's few upload buffers.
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
	// The Writer gets ctx instead of readCtx, which is cancelled when reading the files times out. collect.Outputs may
	// still need to write the end of the tar after that timeout.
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

// manyFilesSlot is one upload's claim on a slot of the pool. An upload must hold a slot to contain more than
// task.MaxOutputsEntries files.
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

// Reserve implements collect.Sink, and always accepts the n bytes. Once the tar is too large to fall back to the node's
// disk, Reserve raises the upload's timeout to noFallbackTimeout.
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
