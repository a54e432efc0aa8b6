package save

import (
	"cmp"
	"context"
	goruntime "runtime"
	"slices"

	"github.com/klauspost/pgzip"
)

// A layer is compressed in blocks of blockSize bytes, of which at most mostBlocks are in progress.
const blockSize, mostBlocks = 1 << 20, 8

// compressor compresses on several cores, and sends the result. It must be ended with abandon, which may follow Close.
// Without Close the stream lacks its end, so nobody can take it for a whole layer.
type compressor struct {
	zip *pgzip.Writer
	out *sender
}

func newCompressor(send func([]byte) error) compressor {
	out := &sender{send: send}
	out.ctx, out.fail = context.WithCancelCause(context.Background())
	zip, _ := pgzip.NewWriterLevel(out, pgzip.BestSpeed)                          // it fails only for an unknown level
	_ = zip.SetConcurrency(blockSize, min(2*goruntime.GOMAXPROCS(0), mostBlocks)) // it fails only for tiny blocks
	return compressor{zip, out}
}

func (c compressor) Write(p []byte) (int, error) {
	n, err := c.zip.Write(p)
	return n, cmp.Or(err, context.Cause(c.out.ctx))
}

// Close sends the end of the stream.
func (c compressor) Close() error { return cmp.Or(c.zip.Close(), context.Cause(c.out.ctx)) }

// abandon waits for the goroutines of the compressor, and sends nothing more.
func (c compressor) abandon() {
	c.out.fail(nil)
	_ = c.zip.Close() // its writer never fails
}

// sender writes messages. It keeps its first error to itself, so that pgzip always runs to its end.
type sender struct {
	send func([]byte) error
	ctx  context.Context
	fail context.CancelCauseFunc
}

func (s *sender) Write(p []byte) (int, error) {
	for piece := range slices.Chunk(p, pieceSize) {
		if s.ctx.Err() != nil {
			break
		}
		if err := s.send(piece); err != nil {
			s.fail(err)
		}
	}
	return len(p), nil
}
