package images

import (
	"context"
	"io"

	"ecs/internal/shares"
)

// awaitTurn takes one unit of a pool for an owner, and reports whether that has succeeded within turnWithin.
func awaitTurn(ctx context.Context, pool *shares.Pool, owner string) bool {
	ctx, cancel := context.WithTimeout(ctx, turnWithin)
	defer cancel()
	return pool.Await(ctx, owner, 1) == nil
}

// pacedCopy is the reader and the writer of a copy that decompresses each chunk after writing it. It holds a slot of the CPU pool only from
// the end of a Write to the next call, so that a slow client or a slow store does not block other uploads.
type pacedCopy struct {
	ctx   context.Context
	cores *shares.Pool
	owner string
	from  io.Reader
	to    io.Writer
	held  bool
}

func (c *pacedCopy) Read(p []byte) (int, error) {
	c.release()
	return c.from.Read(p)
}

func (c *pacedCopy) Write(p []byte) (int, error) {
	c.release()
	n, err := c.to.Write(p)
	if err == nil {
		err = c.hold()
	}
	return n, err
}

func (c *pacedCopy) hold() error {
	err := c.cores.Await(c.ctx, c.owner, 1)
	c.held = err == nil
	return err
}

func (c *pacedCopy) release() {
	if c.held {
		c.held = false
		c.cores.Release(c.owner, 1)
	}
}

// limitedWriter accepts a limited number of bytes, and then fails with the error in its field refusal.
type limitedWriter struct {
	to      io.Writer
	room    int64
	refusal error
}

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.room -= int64(len(p)); w.room < 0 {
		return 0, w.refusal
	}
	return w.to.Write(p)
}
