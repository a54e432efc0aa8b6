// Package layer checks a layer of an image while it is being stored. It trusts nothing that the sender says about it.
//
// It also appends a tarfile.Trailer.
package layer

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"

	"ecs/internal/tarfile"
	"ecs/internal/tarfile/packed"
	"ecs/internal/tarfile/sparse"
	"ecs/internal/task"
	"ecs/proto/api"
)

// readAtOnce is how many compressed bytes are read at once. They can unpack to thousands of times as much.
const readAtOnce = 64 << 10

// Layer describes what Copy has copied.
type Layer struct {
	Digest       string // of the tar as it was sent
	DiffID       string // of the tar with the trailer
	StoredDigest string // of all that was written
	Unpacked     int64  // about how many bytes its files need on a disk
	Holes        int64  // see state.Blob
	TarBytes     int64  // see state.Blob
}

// Copy copies a compressed tar, and appends the trailer. limit is the maximum unpacked size in bytes. Copy returns read and write
// errors unchanged, and returns a *task.Error as soon as it finds the layer damaged or too large.
func Copy(to io.Writer, from io.Reader, limit int64) (Layer, error) {
	stored := sha256.New()
	to = io.MultiWriter(to, stored)
	source := &watched{Reader: io.TeeReader(from, to)}
	unzipped, withZstd, err := packed.NewReader(bufio.NewReaderSize(source, readAtOnce))
	if err != nil {
		return Layer{}, cmp.Or(source.err, invalid("the layer is not compressed with gzip or zstd"))
	}
	plain := &hashed{from: unzipped, sum: sha256.New(), limit: limit}
	unpacked, holes, err := measure(sparse.NewReader(plain), limit)
	if err == nil {
		_, err = io.Copy(io.Discard, plain) // the digest covers the padding at the end
	}
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = invalid(fmt.Sprintf("the layer is compressed with a window of more than %s: use the default level of zstd, without --long", api.Size(packed.MaxWindow)))
	}
	if err != nil && !errors.As(err, new(*task.Error)) {
		err = invalid(fmt.Sprintf("the layer is damaged, or is not a tar (%v): save or build the image again", err))
	}
	if err = cmp.Or(source.err, err); err != nil {
		return Layer{}, err
	}
	l := Layer{Digest: digestOf(plain.sum), Unpacked: max(unpacked, plain.size), Holes: holes}
	zipped, trailer := packed.NewWriter(to, withZstd), tarfile.Trailer(plain.size, rand.Text())
	defer zipped.Abandon()
	if withZstd {
		l.TarBytes = plain.size + int64(len(trailer))
	}
	if _, err := io.MultiWriter(zipped, plain.sum).Write(trailer); err != nil {
		return Layer{}, err
	}
	err = zipped.Close()
	l.DiffID, l.StoredDigest = digestOf(plain.sum), digestOf(stored)
	return l, err
}

// measure reads a tar to its end. It returns the bytes that the files need on a disk, and those of their holes.
func measure(entries *sparse.Reader, limit int64) (total, holes int64, _ error) {
	var footprint tarfile.Footprint
	for {
		h, data, err := entries.Next()
		if err == io.EOF {
			return total, holes, nil
		} else if err != nil {
			return 0, 0, err
		}
		if strings.HasPrefix(path.Clean(h.Name)+"/", "../") {
			return 0, 0, invalid(fmt.Sprintf("the layer has the file %.200q, which is outside of the image", h.Name))
		}
		total += footprint.Add(path.Join("/", h.Name), data.OnDisk())
		if total > limit {
			return 0, 0, TooLarge(limit)
		}
		if h.Typeflag == tar.TypeReg {
			holes = sparse.AddHoles(holes, data.Holes(h.Size))
		}
	}
}

// TooLarge returns the refusal of an image whose files need more than limit bytes.
func TooLarge(limit int64) error {
	return &task.Error{Code: task.CodeTooLarge, Message: fmt.Sprintf("the image unpacks to more than %s, which is the limit (each file and directory counts with at least %s): "+
		"make it smaller, and send large data to the task as files", api.Size(limit), api.Size(tarfile.DiskBlock))}
}

func invalid(why string) error { return &task.Error{Code: task.CodeInvalidImage, Message: why} }

func digestOf(h hash.Hash) string { return fmt.Sprintf("sha256:%x", h.Sum(nil)) }

// watched remembers the error of a reader, which would otherwise look like a damaged layer.
type watched struct {
	io.Reader
	err error
}

func (w *watched) Read(p []byte) (int, error) {
	n, err := w.Reader.Read(p)
	if err != io.EOF {
		w.err = cmp.Or(w.err, err)
	}
	return n, err
}

// hashed hashes what is read, and fails beyond a limit. The limit also covers bytes outside of files, such as headers and padding.
type hashed struct {
	from        io.Reader
	sum         hash.Hash
	size, limit int64
}

func (h *hashed) Read(p []byte) (int, error) {
	n, err := h.from.Read(p)
	h.sum.Write(p[:n])
	if h.size += int64(n); h.size > h.limit {
		return 0, TooLarge(h.limit)
	}
	return n, err
}
