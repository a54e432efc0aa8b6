// Package packed compresses and decompresses the layers of stored images.
//
// New layers use zstd, which a node unpacks three times as fast as gzip. Clusters before log version 9 know only gzip.
package packed

import (
	"bufio"
	"cmp"
	"io"
	"runtime"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	// MaxWindow is the largest window of zstd that a stored layer may have, in bytes. Each reader needs that much memory.
	MaxWindow = 2 << 20
	// With this window, a Writer needs about 15 MiB for each of its cores.
	window, mostCores = 1 << 20, 4
	// writeAtOnce is the size of a Writer's buffer. The compressor of gzip writes a few hundred bytes at a time.
	writeAtOnce = 256 << 10
)

// Writer compresses a layer. It must be ended with Abandon, which may follow Close. Without Close the stream lacks its
// end, so nobody can take it for a whole layer.
type Writer struct {
	zip interface {
		io.WriteCloser
		Reset(io.Writer)
	}
	out *bufio.Writer
}

// NewWriter returns a Writer for zstd or for gzip. It may write from another goroutine until Close or Abandon has returned.
func NewWriter(to io.Writer, withZstd bool) *Writer {
	w := &Writer{out: bufio.NewWriterSize(to, writeAtOnce)}
	if withZstd { // both constructors fail only for invalid options
		w.zip, _ = zstd.NewWriter(w.out, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(window), zstd.WithZeroFrames(true),
			zstd.WithEncoderCRC(false), zstd.WithConcurrentBlocks(true), zstd.WithEncoderConcurrency(min(runtime.GOMAXPROCS(0), mostCores)))
	} else {
		w.zip, _ = gzip.NewWriterLevel(w.out, gzip.BestSpeed)
	}
	return w
}

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) { return w.zip.Write(p) }

// Close writes the end of the stream. It also returns the error of an earlier write.
func (w *Writer) Close() error { return cmp.Or(w.zip.Close(), w.out.Flush()) }

// Abandon waits for the Writer's goroutines.
func (w *Writer) Abandon() { w.zip.Reset(io.Discard) }

// NewReader returns the tar of a layer, and whether that is compressed with zstd. The reader starts no goroutines.
func NewReader(from *bufio.Reader) (plain io.Reader, withZstd bool, err error) {
	if magic, _ := from.Peek(4); string(magic) == "\x28\xb5\x2f\xfd" {
		plain, err = zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(MaxWindow))
		return plain, true, err
	}
	plain, err = gzip.NewReader(from)
	return plain, false, err
}

// Pipe runs two callbacks concurrently, joined by an io.Pipe, and returns the reader's error. The writer's error arrives through Read.
func Pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	from, to := io.Pipe()
	var writer sync.WaitGroup
	defer writer.Wait()
	defer from.Close()
	writer.Go(func() { to.CloseWithError(write(to)) })
	return read(from)
}

// Sender is a writer that sends messages of at most 256 KiB. The function must not keep their bytes.
type Sender func([]byte) error

// Write implements io.Writer.
func (send Sender) Write(p []byte) (n int, err error) {
	for piece := range slices.Chunk(p, writeAtOnce) {
		if err := send(piece); err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}
