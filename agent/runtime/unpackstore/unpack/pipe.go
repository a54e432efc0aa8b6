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
	// chunksAhead lets one step go on while the next is held up, for example by a run of small files.
	chunksAhead = 32
)

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// pipeline runs the steps of unpacking a layer on different cores. Its owner ends ctx and then waits for steps.
type pipeline struct {
	ctx   context.Context
	steps sync.WaitGroup
}

// step starts write, and returns a reader of what that writes, followed by its error or io.EOF.
func (p *pipeline) step(write func(io.Writer) error) io.Reader {
	out := &pipe{ctx: p.ctx, full: make(chan []byte, chunksAhead)}
	p.steps.Go(func() {
		defer close(out.full)
		out.end = cmp.Or(write(out), out.flush(), io.EOF)
	})
	return out
}

// pipe is like io.Pipe, but has a buffer.
type pipe struct {
	ctx  context.Context
	full chan []byte
	end  error // valid once full is closed

	filling       []byte // belongs to the writer
	taken, unread []byte // belong to the reader
}

func (p *pipe) Write(data []byte) (n int, err error) {
	for n < len(data) && err == nil {
		if p.filling == nil {
			p.filling = chunks.Get().(*[chunkSize]byte)[:0]
		}
		fits := min(len(data)-n, chunkSize-len(p.filling))
		if p.filling, n = append(p.filling, data[n:n+fits]...), n+fits; len(p.filling) == chunkSize {
			err = p.flush()
		}
	}
	return n, err
}

func (p *pipe) flush() error {
	chunk := p.filling
	if p.filling = nil; chunk == nil {
		return nil
	}
	return wait.Send(p.ctx, p.full, chunk)
}

func (p *pipe) Read(to []byte) (int, error) {
	if len(p.unread) == 0 {
		if p.taken != nil {
			chunks.Put((*[chunkSize]byte)(p.taken[:chunkSize]))
		}
		if p.taken = <-p.full; p.taken == nil {
			return 0, p.end
		}
		p.unread = p.taken
	}
	n := copy(to, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}
