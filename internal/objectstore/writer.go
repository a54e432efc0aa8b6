package objectstore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// sendsAtOnce is how many objects of one stream are sent at the same time. It leaves buffers for
// other streams.
const sendsAtOnce = 3

// ErrStalled means that a Writer has given up, because the store accepted nothing for too long.
var ErrStalled = errors.New("the object store has accepted nothing")

// Writer writes one stream to a store. It sends the objects in the background, and repeats requests
// that fail. After an error it is unusable. One goroutine at a time may use it, and must call Close or
// Discard in the end.
type Writer struct {
	// Patience is how long the Writer waits for a store that makes no progress. Zero means about 10 s,
	// or 1 s if the store has just failed. It may be changed between calls.
	Patience time.Duration

	uploader *Uploader
	owner    string
	folder   Folder
	name     string
	ctx      context.Context
	cancel   context.CancelCauseFunc

	buffer  *[storedPart]byte // nil: no object has been begun
	filled  int               // bytes in buffer, with checksums
	offset  int64             // in the stream, of the next byte
	sending int
	sent    chan struct{} // receives a value for each object that is stored
	senders sync.WaitGroup
	cause   atomic.Pointer[error] // of the last request that failed
}

// Writer begins to write the stream with that name from an offset on, which is 0 or continues an
// earlier Writer at a multiple of PartBytes. The same name must always get the same bytes. The buffers
// count towards the share of owner.
func (u *Uploader) Writer(ctx context.Context, owner string, folder Folder, name string, offset int64) *Writer {
	w := &Writer{uploader: u, owner: owner, folder: folder, name: name, offset: offset, sent: make(chan struct{}, sendsAtOnce)}
	w.ctx, w.cancel = context.WithCancelCause(ctx)
	return w
}

// Write adds p to the stream. It blocks while the store is behind. It fails with ErrStalled, with
// context.Cause if the context has ended, or if it cannot allocate a buffer.
func (w *Writer) Write(p []byte) (n int, err error) {
	for n < len(p) {
		if w.buffer == nil {
			if err := w.awaitSlot(); err != nil {
				return n, err
			}
			if w.buffer, err = w.uploader.buffers.get(); err != nil {
				w.uploader.slots.Release(w.owner, 1)
				w.cancel(err)
				return n, err
			}
		}
		room := BlockBytes - int(w.offset%BlockBytes)
		copied := copy(w.buffer[w.filled:w.filled+room], p[n:])
		n, w.filled, w.offset = n+copied, w.filled+copied, w.offset+int64(copied)
		if w.offset%BlockBytes == 0 {
			w.endBlock(BlockBytes)
		}
		if w.offset%PartBytes == 0 {
			if err := w.send(); err != nil {
				return n, err
			}
		}
	}
	return n, nil
}

// endBlock appends the checksum of the last length bytes.
func (w *Writer) endBlock(length int) {
	sum := blockSum(w.name, w.offset-int64(length), w.buffer[w.filled-length:w.filled])
	w.filled = len(binary.LittleEndian.AppendUint32(w.buffer[:w.filled], sum))
}

// send begins to store the buffer as an object.
func (w *Writer) send() error {
	if err := w.await(func() bool { return w.sending < sendsAtOnce }); err != nil {
		return err
	}
	buffer, data, object := w.buffer, w.buffer[:w.filled], w.folder.object(w.name, w.offset-1)
	w.buffer, w.filled = nil, 0
	w.sending++
	w.senders.Go(func() {
		defer w.release(buffer)
		if w.uploader.create(w.ctx, w.folder.Store, object, data, func(err error) { w.cause.Store(&err) }) == nil {
			w.sent <- struct{}{}
		}
	})
	return nil
}

func (w *Writer) release(buffer *[storedPart]byte) {
	w.uploader.buffers.put(buffer)
	w.uploader.slots.Release(w.owner, 1)
}

func (w *Writer) patience() time.Duration { return cmp.Or(w.Patience, w.uploader.patience()) }

// awaitSlot waits until the owner may use another buffer. The patience begins again if an object of this
// Writer was stored meanwhile.
func (w *Writer) awaitSlot() error {
	for w.ctx.Err() == nil {
		patience, stored := w.patience(), len(w.sent)
		ctx, cancel := context.WithTimeout(w.ctx, patience)
		err := w.uploader.slots.Await(ctx, w.owner, 1)
		cancel()
		switch {
		case err == nil:
			return nil
		case w.ctx.Err() != nil, len(w.sent) > stored:
		case w.uploader.creating.Load() > 0:
			w.giveUp(patience)
		default: // the store is not at fault, so the uploads of other owners keep their patience
			w.cancel(fmt.Errorf("%w for %s, because other uploads hold the memory", ErrStalled, patience))
		}
	}
	return context.Cause(w.ctx)
}

// await waits until done returns true. The patience begins again with each object that is stored.
func (w *Writer) await(done func() bool) error {
	for w.ctx.Err() == nil {
		if done() {
			return nil
		}
		patience := w.patience()
		select {
		case <-w.sent:
			w.sending--
		case <-time.After(patience):
			w.giveUp(patience)
		case <-w.ctx.Done():
		}
	}
	return context.Cause(w.ctx)
}

func (w *Writer) giveUp(waited time.Duration) {
	err := fmt.Errorf("%w for %s", ErrStalled, waited)
	if cause := w.cause.Load(); cause != nil {
		err = fmt.Errorf("%w: %v", err, *cause)
	}
	w.uploader.note(err, waited)
	w.cancel(err)
}

// Close returns when the store has the whole stream. Its errors are those of Write.
func (w *Writer) Close() error {
	defer w.Discard()
	if w.buffer != nil && w.ctx.Err() == nil {
		if rest := int(w.offset % BlockBytes); rest > 0 {
			w.endBlock(rest)
		}
		if err := w.send(); err != nil {
			return err
		}
	}
	return w.await(func() bool { return w.sending == 0 })
}

// Discard ends the requests in progress, and frees the memory. It does nothing after Close. The
// objects that were stored remain until their folder is deleted.
func (w *Writer) Discard() {
	w.cancel(nil)
	w.senders.Wait()
	if w.buffer != nil {
		w.release(w.buffer)
		w.buffer = nil
	}
}
