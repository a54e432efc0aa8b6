// Package unpack turns a layer of an image into a directory that overlayfs can mount. It downloads, decompresses,
// verifies and writes the layer in one pass. Writing needs root. Verify checks a layer without writing it.
//
// A layer may be malicious. Its files are therefore written by a thread that is confined to the layer's directory with
// chroot, so that no path or link can lead outside.
//
// The unpacked files are the same as with Docker Engine, with two exceptions. The holes of sparse files are not filled,
// and file times before 1970 or after 2262 are kept.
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
	"os/exec"
	"sync"
	"sync/atomic"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sys/unix"
)

// A zstd decoder keeps its most recent output, called the window, in memory. usualZstdWindow is the largest window in
// bytes that image builders use. maxWindow is the largest window that the zstd command accepts by default.
const usualZstdWindow, maxWindow = 16 << 20, 128 << 20

// gzipMagic is how each member of a gzip stream begins.
const gzipMagic = "\x1f\x8b\x08"

var (
	// ErrInvalid means that a downloaded layer is corrupt or cannot be unpacked. The layer itself is faulty and would
	// fail on every node, unless the error also wraps ErrWrongBytes.
	ErrInvalid = errors.New("a layer is corrupt or cannot be unpacked")
	// ErrWrongBytes means that the downloaded bytes do not match Source.Digest. The server has sent something other
	// than the layer, such as a maintenance page, and the layer itself may be sound. An error that wraps ErrWrongBytes
	// also wraps ErrInvalid.
	ErrWrongBytes = errors.New("the downloaded bytes do not match its digest")
	// ErrTooLarge means that the unpacked layers of an image together exceed the size limit Budget.Bytes.
	ErrTooLarge = errors.New("its layers unpack to more than the limit")

	errWrongContent = errors.New("its content does not match its digest")
)

// Source provides a layer as a tar, which may be compressed with gzip, zstd, bzip2 or xz.
type Source struct {
	// Copy writes the layer to the given writer. It must return when ctx ends. It must also limit how much it writes,
	// because even a faulty layer is read to its end, in order to check Digest.
	Copy func(ctx context.Context, to io.Writer) error
	// Digest is the SHA-256 of the bytes that Copy writes. DiffID is the SHA-256 of the uncompressed tar. Either digest
	// is enough to verify the layer, so one of the two may be empty. Digest is cheaper to check.
	Digest, DiffID string
}

// Budget limits the resources that all layers of one image may use together. It is safe for concurrent use.
type Budget struct {
	// Bytes limits the disk space of the unpacked files, as estimated by tarfile.Footprint. The same limit applies
	// separately to the total size of the layers' tar archives after decompression.
	Bytes int64

	written, read atomic.Int64
	// largeWindow is locked during a decompression that may need much memory, so that only one of them runs at a time
	// for the image. That applies to every xz layer, and to a zstd layer whose window (the recent output that the
	// decoder keeps in memory) may exceed 16 MiB.
	largeWindow sync.Mutex
}

// Result describes an unpacked layer.
type Result struct {
	// Bytes is an estimate of the disk space that the layer takes.
	Bytes int64 `json:"bytes"`
	// HasImpliedDirs is true if the layer may contain implied directories. A directory is implied if the tar archive
	// has files inside it, but no entry for the directory itself. Each one is marked with overlaymount.ImpliedMark.
	HasImpliedDirs bool `json:"implies,omitempty"`
}

// Layer unpacks a layer into an empty directory. After an error, the directory must not be used. The errors are:
//   - ErrInvalid for a faulty layer. The error also wraps ErrWrongBytes if the download does not match Source.Digest.
//   - ErrTooLarge if the budget is exceeded.
//   - An error from Source.Copy, from ctx or from the node, such as a full disk.
func Layer(ctx context.Context, dir string, from Source, budget *Budget) (Result, error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var result Result
	err := readLayer(ctx, from, budget, func(plain io.Reader) (err error) {
		result, err = extract(ctx, dir, plain, budget)
		if isNodesFault(err, dir) {
			stop(err)
		}
		return err
	})
	return result, err
}

// Verify copies a layer unchanged to an io.Writer. At the same time it decompresses the layer, and checks it against
// from.Digest and from.DiffID. It writes no files and does not need root.
//
// The bytes are written before they are verified, so do not use them unless Verify returns nil. If a write fails,
// Verify returns that error unwrapped. Otherwise it can return the same errors as the function Layer.
func Verify(ctx context.Context, from Source, to io.Writer, budget *Budget) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	copying := from
	copying.Copy = func(ctx context.Context, checks io.Writer) error {
		return from.Copy(ctx, io.MultiWriter(cancelingWriter{to, stop}, checks))
	}
	return readLayer(ctx, copying, budget, func(io.Reader) error { return nil })
}

// cancelingWriter cancels a context when a write fails, with the write's error as the cause. Verify can thus return the
// original error, even if Source.Copy wraps it.
type cancelingWriter struct {
	to   io.Writer
	stop context.CancelCauseFunc
}

func (s cancelingWriter) Write(p []byte) (int, error) {
	n, err := s.to.Write(p)
	if err != nil {
		s.stop(err)
	}
	return n, err
}

// readLayer downloads, decompresses and verifies a layer, and passes its tar to the callback consume. If ctx has ended,
// readLayer returns context.Cause(ctx).
//
// If the callback fails, the layer is taken to be faulty, and the returned error wraps ErrInvalid. Two errors are
// returned unchanged instead: ErrTooLarge, and errNoXz (this node can't start the program xz).
func readLayer(ctx context.Context, from Source, budget *Budget, consume func(plain io.Reader) error) error {
	// The download has its own pipeline, so that it can continue after decompressing or unpacking has failed. Only the
	// digest of the complete download shows whether the server has sent wrong bytes or the layer itself is faulty.
	download := newPipeline(ctx)
	downloaded := download.step(func(to io.Writer) error {
		err := from.Copy(download.ctx, to)
		if err != nil {
			download.stop(err)
		}
		return err
	})
	packed := download.checkDigest(downloaded, from.Digest, ErrWrongBytes)
	defer download.close()

	decoding := newPipeline(download.ctx)
	decompressed := decoding.step(func(to io.Writer) error {
		return decompress(budgetWriter{to, budget}, packed, budget)
	})
	plain := decoding.checkDigest(decompressed, from.DiffID, errWrongContent)
	err := consume(plain)
	if err == nil {
		// The rest of the stream must be read, because the digests are compared only at its end.
		_, err = io.Copy(io.Discard, plain)
	}
	if errors.Is(err, ErrTooLarge) || errors.Is(err, errNoXz) {
		download.stop(err)
	} else if err != nil && from.Digest == "" {
		download.stop(fmt.Errorf("%w (%v)", ErrInvalid, err))
	}
	decoding.close()

	// Read the download to its end even after a failure, so that its digest is checked. If the digest is wrong, the
	// server has sent the wrong bytes. If it is right, the layer itself is faulty.
	_, downloadErr := io.Copy(io.Discard, packed)
	switch {
	case download.ctx.Err() != nil:
		return context.Cause(download.ctx)
	case downloadErr != nil:
		return fmt.Errorf("%w (%w)", ErrInvalid, downloadErr)
	case err != nil:
		return fmt.Errorf("%w (%v)", ErrInvalid, err)
	}
	return nil
}

func isNodesFault(err error, dir string) bool {
	code, _ := errors.AsType[unix.Errno](err)
	switch code {
	case unix.ENOSPC:
		// ENOSPC normally means a full disk, which is the node's fault. But Linux also returns it for an extended
		// attribute that is larger than a block, which is the layer's fault. The free space tells the two apart.
		if !errors.Is(err, errAttribute) {
			return true
		}
		var disk unix.Statfs_t
		return unix.Statfs(dir, &disk) != nil || disk.Bavail == 0
	case unix.EDQUOT, unix.EIO, unix.EROFS, unix.EUCLEAN, unix.EBADMSG, unix.ENOMEM, unix.EMFILE, unix.ENFILE:
		return true
	}
	return errors.Is(err, errSetUp)
}

// checkDigest returns a reader with the same content as from. At the end of the content, that reader returns
// errMismatch if the content does not have the given digest. An empty digest is not checked.
func (p *pipeline) checkDigest(from io.Reader, digest string, errMismatch error) io.Reader {
	if digest == "" {
		return from
	}
	return p.step(func(to io.Writer) error {
		sum := sha256.New()
		_, err := io.Copy(io.MultiWriter(sum, to), from)
		if err == nil && fmt.Sprintf("sha256:%x", sum.Sum(nil)) != digest {
			return errMismatch
		}
		return err
	})
}

// decompress reads a layer, which may be compressed, and writes it as a plain tar archive. Like Docker Engine, it
// recognizes the compression format by the first bytes, because the media type that an image declares for a layer is
// often wrong.
func decompress(to io.Writer, packed io.Reader, budget *Budget) error {
	from := bufio.NewReaderSize(packed, 64<<10)
	start, _ := from.Peek(zstd.HeaderMaxSize + 4) // If Peek fails, the next read returns the same error.
	var plain io.Reader = from
	frame := new(zstd.Header)
	isZstd := frame.Decode(start) == nil
	if isZstd {
		window := uint64(usualZstdWindow)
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
	} else if bytes.HasPrefix(start, []byte(gzipMagic)) {
		if err := gunzip(to, from); err != nil {
			return err
		}
		// Discard whatever follows the gzip stream, such as the zeros with which some tools fill a block. Docker Engine
		// ignores these bytes too if it decompresses with pigz, which it does where pigz is installed.
		to = budgetWriter{io.Discard, budget}
	} else if bytes.HasPrefix(start, []byte("BZh")) && bytes.Index(start, []byte("1AY&SY")) == 4 {
		plain = bzip2.NewReader(from)
	} else if bytes.HasPrefix(start, []byte("\xfd7zXZ\x00")) {
		budget.largeWindow.Lock()
		defer budget.largeWindow.Unlock()
		return unxz(to, from)
	}
	_, err := io.Copy(to, plain)
	return err
}

// errNoXz is a fault of the node, so it does not wrap ErrInvalid.
var errNoXz = errors.New("a layer is compressed with xz, and this node can't start the program xz")

// unxz decompresses an xz stream by running the xz command, as Docker Engine does. It uses the command because a
// stream's header dictates how much memory the decoder allocates. The command can limit that memory, and the Go
// libraries for xz cannot.
func unxz(to io.Writer, from io.Reader) error {
	xz := exec.Command("xz", "--decompress", "--stdout", fmt.Sprint("--memlimit-decompress=", maxWindow))
	xz.Stdin = from
	plain, err := xz.StdoutPipe()
	if err == nil {
		err = xz.Start()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errNoXz, err)
	}
	if _, err := io.Copy(to, plain); err != nil {
		_ = xz.Process.Kill() // This fails only if xz has ended already.
		_ = xz.Wait()
		return err
	}
	if err := xz.Wait(); err != nil {
		return fmt.Errorf("xz: %w", err)
	}
	return nil
}

// gunzip decompresses one gzip stream, or several that are concatenated (RFC 1952 calls them members). It leaves any
// bytes after the last one unread.
func gunzip(to io.Writer, from *bufio.Reader) error {
	var member gzip.Reader
	for {
		start, _ := from.Peek(len(gzipMagic)) // If Peek fails, the caller's next read returns the same error.
		if string(start) != gzipMagic {
			return nil
		}
		if err := member.Reset(from); err != nil {
			return err
		}
		member.Multistream(false)
		if _, err := io.Copy(to, &member); err != nil {
			return err
		}
	}
}

// budgetWriter fails once the decompressed layers of an image together exceed Budget.Bytes. It counts all bytes of the
// layers' tar archives, including headers and padding.
type budgetWriter struct {
	to     io.Writer
	budget *Budget
}

func (b budgetWriter) Write(p []byte) (int, error) {
	total := b.budget.read.Add(int64(len(p)))
	if total > b.budget.Bytes {
		return 0, ErrTooLarge
	}
	return b.to.Write(p)
}
