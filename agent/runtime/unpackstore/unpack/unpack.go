// Package unpack turns a layer of an image into a directory that overlayfs can mount. It downloads, decompresses,
// checks and writes in one pass. It needs root.
//
// Layers are hostile. containerd's library writes their files, on a thread whose root directory is that of the layer.
package unpack

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/bzip2"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

// A decoder of zstd keeps a window of its output in memory. Builders of images stay within usualWindow, and the
// program zstd refuses more than maxWindow.
const usualWindow, maxWindow = 16 << 20, 128 << 20

var (
	// ErrInvalid means that no node could unpack the layer as it has arrived.
	ErrInvalid = errors.New("a layer is corrupt or cannot be unpacked")
	// ErrTooLarge means that the layers of an image have used up their Budget.
	ErrTooLarge = errors.New("its layers unpack to more than the limit")
)

// Source is a tar, which may be compressed with gzip, zstd or bzip2.
type Source struct {
	// Copy writes the layer. It must return when ctx ends.
	Copy func(ctx context.Context, to io.Writer) error
	// Digest is the SHA-256 of what Copy writes, and DiffID that of the tar. One of them proves the content, so the other
	// may be empty. Digest is cheaper to check.
	Digest, DiffID string
}

// Budget is what the layers of one image may use together. It is safe for concurrent use.
type Budget struct {
	// Bytes limits the space on the disk, as tarfile.Footprint counts it, and also the size of the tars.
	Bytes int64

	written, read atomic.Int64
	largeWindow   sync.Mutex // only one layer at a time may exceed usualWindow
}

// Result describes an unpacked layer.
type Result struct {
	Bytes   int64 `json:"bytes"`             // about what it takes on the disk
	Implies bool  `json:"implies,omitempty"` // it may have directories with overlaymount.ImpliedMark
}

// Layer unpacks a layer into an empty directory. After an error the
// directory must not be used. The error wraps ErrInvalid or ErrTooLarge, or is that of Source.Copy, of ctx or of the disk.
func Layer(ctx context.Context, dir string, from Source, budget *Budget) (result Result, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	p := &pipeline{ctx: ctx}
	defer p.steps.Wait()
	defer stop(nil)
	packed := p.checked(from.Digest, p.step(func(to io.Writer) error {
		err := from.Copy(ctx, to)
		if err != nil {
			stop(err)
		}
		return err
	}))
	plain := p.checked(from.DiffID, p.step(func(to io.Writer) error { return decompress(budgeted{to, budget}, packed, budget) }))
	if result, err = extract(ctx, dir, plain, budget); err == nil {
		_, err = io.Copy(io.Discard, plain) // the digests are compared at the end
	}
	switch {
	case ctx.Err() != nil:
		return result, context.Cause(ctx)
	case err == nil || errors.Is(err, ErrTooLarge) || isNodesFault(err, dir):
		return result, err
	}
	return result, fmt.Errorf("%w (%v)", ErrInvalid, err)
}

func isNodesFault(err error, dir string) bool {
	switch code, _ := errors.AsType[unix.Errno](err); code {
	case unix.ENOSPC: // which is also the error for an attribute that is larger than a block
		var disk unix.Statfs_t
		return !strings.Contains(err.Error(), "failed to setxattr") || unix.Statfs(dir, &disk) != nil || disk.Bavail == 0
	case unix.EDQUOT, unix.EIO, unix.EROFS, unix.EUCLEAN, unix.EBADMSG, unix.ENOMEM, unix.EMFILE, unix.ENFILE:
		return true
	}
	return errors.Is(err, errSetUp)
}

// checked returns a reader that fails at its end unless the content has that digest. An empty digest is not checked.
func (p *pipeline) checked(digest string, from io.Reader) io.Reader {
	if digest == "" {
		return from
	}
	return p.step(func(to io.Writer) error {
		sum := sha256.New()
		_, err := io.Copy(io.MultiWriter(sum, to), from)
		if err == nil && fmt.Sprintf("sha256:%x", sum.Sum(nil)) != digest {
			return errors.New("its content does not match its digest")
		}
		return err
	})
}

// decompress recognizes the format by its first bytes, as Docker Engine does, because media types are often wrong.
func decompress(to io.Writer, packed io.Reader, budget *Budget) error {
	from := bufio.NewReaderSize(packed, 64<<10)
	start, _ := from.Peek(zstd.HeaderMaxSize + 4) // the next read returns an error again
	var plain io.Reader = from
	if frame := new(zstd.Header); frame.Decode(start) == nil {
		window := uint64(usualWindow)
		if frame.Skippable || cmp.Or(frame.WindowSize, frame.FrameContentSize) > window {
			budget.largeWindow.Lock()
			defer budget.largeWindow.Unlock()
			window = maxWindow
		}
		decoder, err := zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(window))
		if err != nil {
			return err
		}
		defer decoder.Close()
		plain = decoder
	} else if bytes.HasPrefix(start, []byte{0x1f, 0x8b, 0x08}) {
		decoder, err := gzip.NewReader(from)
		if err != nil {
			return err
		}
		plain = decoder
	} else if bytes.HasPrefix(start, []byte("BZh")) && bytes.Index(start, []byte("1AY&SY")) == 4 {
		plain = bzip2.NewReader(from)
	} else if bytes.HasPrefix(start, []byte("\xfd7zXZ\x00")) { // its header could make a decoder take gigabytes
		return errors.New("it is compressed with xz instead of gzip or zstd")
	}
	_, err := io.Copy(to, plain)
	return err
}

// budgeted is a writer that counts the bytes of a tar, which include headers and padding.
type budgeted struct {
	to     io.Writer
	budget *Budget
}

func (b budgeted) Write(p []byte) (int, error) {
	if b.budget.read.Add(int64(len(p))) > b.budget.Bytes {
		return 0, ErrTooLarge
	}
	return b.to.Write(p)
}
