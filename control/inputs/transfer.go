package inputs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// readsAtOnce is how many items of one batch get their files from the store at the same time. Each
	// takes a connection and a buffer.
	readsAtOnce = 64
	// turnWithin is how long a call to an agent waits for its turn. An attempt gives up after a minute of
	// silence, which begins again with each call.
	turnWithin = 20 * time.Second
)

var errNoTurn = errors.New("other items of the batch are getting their files")

// unreadable is an error of the store, as opposed to one of an agent.
type unreadable struct{ error }

func (u unreadable) Unwrap() error { return u.error }

// source has the files for attempts.
type source interface {
	// offer calls send with a reader of the tar, unless it knows that this can't be read now.
	offer(ctx context.Context, send func(io.Reader) error) error
}

// send tries until the attempt has its files or ctx ends. It goes on after a caller has taken over,
// because that one may break off.
func (s *Sender) send(ctx context.Context, t *task.Task, from source) {
	// The first try often arrives before the assignment, so the first pause is short.
	backoff := wait.Backoff{First: 5 * time.Millisecond, Longest: 5 * time.Second}
	for warned := false; ; {
		err := from.offer(ctx, func(tar io.Reader) error { return s.agents.OfferFiles(ctx, t, tar) })
		if err == nil || ctx.Err() != nil {
			return
		}
		if !warned && errors.As(err, new(unreadable)) {
			s.keeper.logger.Warn("can't read the files of a task from the object store", "task", t.ID, "err", err)
			warned = true
		}
		if t.Batch != "" && s.cancelled(ctx, t.Batch, err) || backoff.Wait(ctx) != nil {
			return
		}
	}
}

// copy gives a retry the files of the batch that it repeats, whose folder may be deleted earlier.
func (s *Sender) copy(ctx context.Context, b *state.Batch) {
	backoff := wait.Backoff{First: time.Second, Longest: 30 * time.Second}
	for {
		err := objectstore.ErrNotFound
		if old := s.keeper.log.Snapshot().Batch(b.RetryOf); old != nil && old.Template.StoredFiles != nil {
			err = s.keeper.stored(old.Template).read(ctx, func(tar *storedReader) error { return s.keeper.KeepForBatch(ctx, b, tar) })
		}
		if err == nil || ctx.Err() != nil || errors.Is(err, state.ErrFilesNotAwaited) {
			return
		}
		s.keeper.logger.Warn("can't copy the files of a batch for its retry", "batch", b.ID(), "err", err)
		if s.cancelled(ctx, b.ID(), err) || backoff.Wait(ctx) != nil {
			return
		}
	}
}

// cancelled cancels a batch if every item would meet the same error, and reports whether it has.
func (s *Sender) cancelled(ctx context.Context, batch task.ID, err error) bool {
	var why string
	switch refused, _ := errors.AsType[*task.Error](err); {
	case refused != nil && refused.Code == task.CodeBadRequest:
		why = "its files were refused: " + refused.Message
	case errors.Is(err, objectstore.ErrNotFound), errors.Is(err, objectstore.ErrDamaged):
		why = "its files are missing or damaged in the object store: submit it again"
	case errors.Is(err, ErrNoStore):
		why = "its files are in an object store, and the leader has none: give all control nodes the same object_store"
	default:
		return false
	}
	return s.batches.Cancel(ctx, batch, "the batch was cancelled because "+why) == nil
}

// inMemory is the tar of a batch that the replicated state has.
type inMemory []byte

func (m inMemory) offer(_ context.Context, send func(io.Reader) error) error {
	return send(bytes.NewReader(m))
}

// stored is a tar in the object store.
type stored struct {
	folder objectstore.Folder // without a store if this node has none
	task.StoredFiles
}

func (k *Keeper) stored(of *task.Task) stored {
	folder, _ := k.store.Folder(of.ID)
	return stored{folder: folder, StoredFiles: *of.StoredFiles}
}

// read calls use with a reader of the tar, which makes no request before it is read.
func (s stored) read(ctx context.Context, use func(*storedReader) error) error {
	return s.readRange(ctx, 0, s.Bytes, use)
}

func (s stored) readRange(ctx context.Context, offset, end int64, use func(*storedReader) error) error {
	if s.folder.Store == nil {
		return unreadable{ErrNoStore}
	}
	r := s.folder.Reader(ctx, s.Name, s.Bytes, offset, end)
	defer r.Close()
	return use(&storedReader{from: r, offset: offset})
}

// storedReader marks the errors of the store as unreadable.
type storedReader struct {
	from   io.Reader
	offset int64 // of the next byte
}

func (r *storedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.offset += int64(n)
	if err != nil && !errors.Is(err, io.EOF) {
		err = unreadable{err}
	}
	return n, err
}

// taskFiles are the stored files for one attempt of a task. A call to an older agent displaces a caller who
// sends them again, so it is made only if the store works.
type taskFiles struct {
	stored
	doubtful int64 // the offset at which the store last failed, at first 0
}

func (f *taskFiles) offer(ctx context.Context, send func(io.Reader) error) error {
	err := f.readRange(ctx, f.doubtful, f.doubtful+1, func(r *storedReader) error {
		_, err := io.Copy(io.Discard, r)
		return err
	})
	if err != nil {
		return err
	}
	return f.read(ctx, func(r *storedReader) error {
		err := send(r)
		if errors.As(err, new(unreadable)) {
			f.doubtful = r.offset
		}
		return err
	})
}

// batchFiles are the stored files of a batch. No caller sends them to an item, so its agent is called
// even while the store is down. That keeps the attempt waiting, where one item after the other would fail.
type batchFiles struct {
	stored
	turns chan struct{} // a semaphore, held while the store is read
}

func (f *batchFiles) offer(ctx context.Context, send func(io.Reader) error) error {
	return f.read(ctx, func(r *storedReader) error {
		queued := &queuedReader{ctx: ctx, from: r, turns: f.turns}
		defer queued.leave()
		return send(queued)
	})
}

// queuedReader takes a turn at its first Read, so that an attempt that waits for its image needs none.
type queuedReader struct {
	ctx     context.Context
	from    io.Reader
	turns   chan struct{}
	hasTurn bool
}

func (q *queuedReader) Read(p []byte) (int, error) {
	if !q.hasTurn {
		select {
		case q.turns <- struct{}{}:
			q.hasTurn = true
		case <-time.After(turnWithin):
			return 0, errNoTurn
		case <-q.ctx.Done():
			return 0, q.ctx.Err()
		}
	}
	return q.from.Read(p)
}

func (q *queuedReader) leave() {
	if q.hasTurn {
		<-q.turns
	}
}
