package inputs

import (
	"context"
	"errors"
	"io"
	"time"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/objectstore"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// storePatience is how long an attempt waits for a failing store. Its task then waits in the queue instead, so that
	// the node is free for other work.
	storePatience = 5 * time.Second
	// noticeWithin limits the call that ends such an attempt. The call blocks while the attempt waits for its image,
	// and the store may recover meanwhile.
	noticeWithin = 2 * time.Second
)

// unreadable is an error of the store, as opposed to one of an agent.
type unreadable struct{ error }

func (u unreadable) Unwrap() error { return u.error }

// A source calls send with a reader of the tar for one attempt. If it knows that the tar can't be read now, it fails instead.
type source func(ctx context.Context, send func(io.Reader) error) error

// send retries until the attempt has its files or ctx ends. It keeps trying while a client sends the files itself, because the client may
// disconnect.
func (s *Sender) send(ctx context.Context, t *task.Task, from source) {
	// The first try often arrives before the assignment, so the first pause is short.
	backoff := wait.Backoff{First: 5 * time.Millisecond, Longest: 5 * time.Second}
	began := time.Now()
	for warned := false; ; {
		err := from(ctx, func(tar io.Reader) error { return s.agents.OfferFiles(ctx, t, tar) })
		if err == nil || ctx.Err() != nil {
			return
		}
		if !warned && errors.As(err, new(unreadable)) {
			s.keeper.logger.Warn("can't read the files of a task from the object store", "task", t.ID, "err", err)
			warned = true
		}
		if t.Batch != "" && s.gaveUp(ctx, t, err) || backoff.Wait(ctx) != nil {
			return
		}
		if errors.As(err, new(unreadable)) && lasting(err) == "" && time.Since(began) >= storePatience {
			s.endAttempt(ctx, t)
		}
	}
}

// endAttempt asks an agent to end an attempt whose files the store can't deliver now.
func (s *Sender) endAttempt(ctx context.Context, t *task.Task) {
	// With an earlier log version, the task could not wait in the queue for the end of an outage, and would fail.
	if s.keeper.log.Snapshot().LogVersion() < state.LogVersionOutages {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, noticeWithin)
	defer cancel()
	_ = s.agents.FilesUnavailable(ctx, t) // After an error, the next failed read repeats this call.
}

// copy copies the files of a batch to the batch that retries it, because the original's folder may be deleted first.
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

// gaveUp ends an item or its whole batch if the error is permanent, and reports whether it did. In a batch with per-item files only the item
// fails, because the other items' files may be fine.
func (s *Sender) gaveUp(ctx context.Context, item *task.Task, err error) bool {
	why := lasting(err)
	if b := s.keeper.log.Snapshot().Batch(item.Batch); why == "" || b == nil || b.ItemFilesOf == "" || errors.Is(err, objects.ErrNoStore) {
		return s.cancelled(ctx, item.Batch, err)
	}
	live := item.Live()
	result := task.Result{Outcome: task.StartFailed, Reason: "the item could not start because " + why, Node: live.Node}
	return s.keeper.log.Change(ctx, state.Finish{AttemptID: live.AttemptID(item.ID), Node: live.Node, Result: result}, "end task "+string(item.ID)) == nil
}

// cancelled cancels a batch if no further try can succeed, and reports whether it has.
func (s *Sender) cancelled(ctx context.Context, batch task.ID, err error) bool {
	why := lasting(err)
	return why != "" && s.batches.Cancel(ctx, batch, "the batch was cancelled because "+why) == nil
}

// lasting returns the explanation of a permanent error, or "" if a retry may succeed.
func lasting(err error) string {
	switch refused, _ := errors.AsType[*task.Error](err); {
	case refused != nil && refused.Code == task.CodeBadRequest:
		return "its files were refused: " + refused.Message
	case errors.Is(err, objectstore.ErrNotFound), errors.Is(err, objectstore.ErrDamaged):
		return "its files are missing or damaged in the object store: submit it again"
	case errors.Is(err, objects.ErrNoStore):
		return "its files are in an object store, and the leader has none: give all control nodes the same object_store"
	}
	return ""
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

// read passes a reader of the tar to the callback. The reader sends no request to the store before its first Read.
func (s stored) read(ctx context.Context, use func(*storedReader) error) error {
	return s.readRange(ctx, 0, s.Bytes, use)
}

func (s stored) readRange(ctx context.Context, offset, end int64, use func(*storedReader) error) error {
	if s.folder.Store == nil {
		return unreadable{objects.ErrNoStore}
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

// taskFiles are the stored files for one attempt of a task. On an older agent, offering them interrupts a client that is resending the
// files, so they are offered only after a test read from the store has succeeded.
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
