package inputs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
)

const (
	// readsAtOnce is how many items of one batch get their files from the store at the same time. Each
	// takes a connection and a buffer.
	readsAtOnce = 64
	// turnWithin is how long a call to an agent waits for one of the readsAtOnce slots. An attempt gives up after a minute without data, but
	// each new call restarts that timer.
	turnWithin = 20 * time.Second
)

var errNoTurn = errors.New("other items of the batch are getting their files")

// batchFiles are the files for the items of a running batch. Each item gets the batch's shared files, then its per-item
// files, and then the files that retries have added. No client sends files to an item directly, so the item's agent is
// called even while the store is down. If Sender.endAttempt cannot end the attempt, these calls keep it waiting.
// Without them, one item after another would fail.
type batchFiles struct {
	keeper   *Keeper
	batch    *state.Batch
	shared   *task.Task // the template of the batch or of its schedule, whose StoredFiles all items get
	tars     [][]byte   // from Batches.OpenFiles
	original func(b *state.Batch, index int) (int, error)
	turns    chan struct{} // a semaphore, held while the store is read or tars are joined
}

// of returns the files of one item.
func (f *batchFiles) of(item task.ID) source {
	return func(ctx context.Context, send func(io.Reader) error) error {
		switch {
		case f.shared.StoredFiles != nil:
			return f.keeper.stored(f.shared).read(ctx, func(shared *storedReader) error { return f.offer(ctx, item, shared, send) })
		case len(f.tars) == 1 && f.batch.ItemFilesOf == "":
			return send(bytes.NewReader(f.tars[0]))
		}
		return f.offer(ctx, item, bytes.NewReader(f.tars[0]), send)
	}
}

// offer calls send with the shared tar and the other files of an item.
func (f *batchFiles) offer(ctx context.Context, item task.ID, shared io.Reader, send func(io.Reader) error) error {
	tars := []io.Reader{shared}
	if holder := f.batch.ItemFilesOf; holder != "" {
		index, _ := f.batch.IndexOf(item)
		index, err := f.original(f.batch, index)
		if err != nil {
			return unreadable{err}
		}
		own, err := f.keeper.openItemTar(ctx, holder, index)
		if err != nil {
			return err
		}
		defer own.close()
		tars = append(tars, own)
	}
	for _, added := range f.tars[1:] {
		tars = append(tars, bytes.NewReader(added))
	}
	queued := &queuedReader{ctx: ctx, from: shared, turns: f.turns}
	if len(tars) > 1 {
		queued.from = join(ctx, tars...)
	}
	defer queued.leave()
	return send(queued)
}

// queuedReader acquires the semaphore only at its first Read, so that an attempt holds no slot while it waits for its image.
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

// ReadInput calls use with one tar of the files that an item of a schedule gets. tars are as from Batches.OpenFiles, and
// may have further ones. Errors of the store are those of the reader.
func (k *Keeper) ReadInput(ctx context.Context, input *state.Batch, index int, tars [][]byte, use func(io.Reader) error) error {
	files := batchFiles{keeper: k, batch: input, shared: input.Template, tars: tars, turns: make(chan struct{}, 1)}
	files.original = func(*state.Batch, int) (int, error) { return index, nil }
	return files.of(input.ItemID(index))(ctx, use)
}
