package unpack

import (
	"cmp"
	"context"
	"io"
	"sync"

	"ecs/internal/wait"
)

const (
	chunkSize = 256 << 10
	// chunksAhead is the number of chunks that a pipe buffers. The buffer lets the writer continue while the reader is
	// slow, for example because the reader is creating many small files.
	chunksAhead = 32
)

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// pipeline runs the steps of unpacking a layer concurrently.
type pipeline struct {
	ctx   context.Context
	stop  context.CancelCauseFunc
	steps sync.WaitGroup
}

func newPipeline(ctx context.Context) *pipeline {
	ctx, stop := context.WithCancelCause(ctx)
	return &pipeline{ctx: ctx, stop: stop}
}

// close stops the steps and waits for them.
func (p *pipeline) close() {
	p.stop(nil)
	p.steps.Wait()
}

// step runs the function write in a new goroutine, and returns a reader of that function's output. After the last byte,
// the reader returns the function's error, or io.EOF if there was none.
func (p *pipeline) step(write func(io.Writer) error) io.Reader {
	out := &pipe{ctx: p.ctx, filled: make(chan []byte, chunksAhead)}
	p.steps.Go(func() {
		defer close(out.filled)
		out.end = cmp.Or(write(out), out.flush(), io.EOF)
	})
	return out
}

// pipe is like io.Pipe, but has a buffer.
type pipe struct {
	ctx    context.Context
	filled chan []byte
	// end is the error that Read returns after the last chunk. It is set before the channel filled is closed.
	end error

	// filling is the chunk that Write is appending to. Only the writing goroutine uses it.
	filling []byte
	// taken is the chunk that Read is consuming, and unread is its remainder. Only the reading goroutine uses them.
	taken, unread []byte
}

func (p *pipe) Write(data []byte) (n int, err error) {
	for n < len(data) && err == nil {
		if p.filling == nil {
			p.filling = chunks.Get().(*[chunkSize]byte)[:0]
		}
		fits := min(len(data)-n, chunkSize-len(p.filling))
		p.filling = append(p.filling, data[n:n+fits]...)
		n += fits
		if len(p.filling) == chunkSize {
			err = p.flush()
		}
	}
	return n, err
}

func (p *pipe) flush() error {
	chunk := p.filling
	p.filling = nil
	if chunk == nil {
		return nil
	}
	return wait.Send(p.ctx, p.filled, chunk)
}

func (p *pipe) Read(to []byte) (int, error) {
	if len(p.unread) == 0 {
		if p.taken != nil {
			chunks.Put((*[chunkSize]byte)(p.taken[:chunkSize]))
		}
		p.taken = <-p.filled
		if p.taken == nil {
			return 0, p.end
		}
		p.unread = p.taken
	}
	n := copy(to, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}
