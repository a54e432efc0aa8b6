package objectstore

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"

	"ecs/internal/wait"
)

const (
	// readSilence is how long a request may deliver nothing, and readTries how many requests in a row
	// may fail. Together they stay below the 30 s for which an answer waits for its output.
	readSilence = 8 * time.Second
	readTries   = 3
	// readAhead is the size of the buffer between a connection and the blocks.
	readAhead = 256 << 10
)

// ErrDamaged means that an object was changed or cut.
var ErrDamaged = errors.New("it is damaged in the object store")

var errSilent = fmt.Errorf("the object store has sent nothing for %s", readSilence)

// Reader reads a range of a stream, and returns only bytes whose checksum is right. It continues
// after a request that fails. One goroutine at a time may use it.
type Reader struct {
	ctx               context.Context
	folder            Folder
	name              string
	size, offset, end int64

	request *request // nil: none is open
	in      *bufio.Reader
	rest    []byte // what Read has not returned yet
}

// request is the answer to a request for a part of an object.
type request struct {
	body   io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer // ends the request; it runs only while the Reader waits for the store
}

// Reader returns a reader of the bytes from offset to end of a stream that has size bytes. It
// makes no request before it is used. The caller must close it.
func (f Folder) Reader(ctx context.Context, name string, size, offset, end int64) *Reader {
	return &Reader{ctx: ctx, folder: f, name: name, size: size, offset: offset, end: min(end, size)}
}

// Next returns the next bytes, at most BlockBytes. They are valid until the next call. The error is
// io.EOF at the end, ErrNotFound, ErrDamaged, or says why the store cannot be read at the moment.
func (r *Reader) Next() ([]byte, error) {
	if r.offset >= r.end {
		return nil, io.EOF
	}
	start := r.offset - r.offset%BlockBytes
	pauses := wait.Backoff{First: 200 * time.Millisecond, Longest: time.Second}
	for try := 1; ; try++ {
		block, err := r.block(start)
		if err == nil {
			data := block[r.offset-start : min(int64(len(block)), r.end-start)]
			r.offset += int64(len(data))
			return data, nil
		}
		r.closeRequest()
		if r.ctx.Err() != nil {
			return nil, r.ctx.Err()
		}
		if errors.Is(err, ErrNotFound) || try == readTries || pauses.Wait(r.ctx) != nil {
			return nil, fmt.Errorf("read byte %d of %s: %w", r.offset, r.name, err)
		}
	}
}

// block reads and checks the block that begins at an offset.
func (r *Reader) block(start int64) ([]byte, error) {
	if r.request == nil || start%PartBytes == 0 {
		if err := r.open(start); err != nil {
			return nil, err
		}
	}
	length := int(min(BlockBytes, r.size-start))
	stored, err := r.in.Peek(length + crc32.Size)
	switch {
	case errors.Is(err, io.EOF): // a connection that breaks gives io.ErrUnexpectedEOF
		return nil, ErrDamaged
	case err != nil:
		return nil, err
	case binary.LittleEndian.Uint32(stored[length:]) != blockSum(r.name, start, stored[:length]):
		return nil, ErrDamaged
	}
	_, _ = r.in.Discard(len(stored)) // they are in the buffer
	return stored[:length], nil
}

// open requests the blocks from an offset on, as far as they are wanted and in the same object.
func (r *Reader) open(start int64) error {
	r.closeRequest()
	end := min(r.end+BlockBytes-1-(r.end-1)%BlockBytes, r.size, start-start%PartBytes+PartBytes)
	blocks := (end - start + BlockBytes - 1) / BlockBytes
	q := new(request)
	q.ctx, q.cancel = context.WithCancelCause(r.ctx)
	q.timer = time.AfterFunc(readSilence, func() { q.cancel(errSilent) })
	var err error
	q.body, err = r.folder.Store.Read(q.ctx, r.folder.object(r.name, start), start%PartBytes/BlockBytes*storedBlock, end-start+blocks*crc32.Size)
	if err = q.waited(err); err != nil {
		q.cancel(nil)
		return err
	}
	if r.request = q; r.in == nil {
		r.in = bufio.NewReaderSize(q, int(min(readAhead, r.end-start+storedBlock)))
	}
	r.in.Reset(q)
	return nil
}

func (q *request) Read(p []byte) (int, error) {
	q.timer.Reset(readSilence)
	n, err := q.body.Read(p)
	return n, q.waited(err)
}

// waited stops the timer after a call to the store, and returns the better description of its error.
func (q *request) waited(err error) error {
	q.timer.Stop()
	if err != nil && q.ctx.Err() != nil {
		return context.Cause(q.ctx)
	}
	return err
}

// Read implements io.Reader, with the errors of Next.
func (r *Reader) Read(p []byte) (n int, err error) {
	if len(r.rest) == 0 {
		if r.rest, err = r.Next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// Close ends the request in progress. It never fails.
func (r *Reader) Close() error {
	r.closeRequest()
	return nil
}

func (r *Reader) closeRequest() {
	if q := r.request; q != nil {
		r.request = nil
		_ = q.body.Close() // it was only read
		q.cancel(nil)
	}
}
