// Package layer checks a layer of an image while it is being stored. It trusts nothing that the sender says about it.
//
// It also appends random bytes after the end of the layer's tar, where they change no file. Docker Engine shares layers
// by their digests, and the containerd image store does not download a layer whose digest it knows. Without this
// trailer, anybody who has learnt the digest of another owner's layer could name it in an image of their own registry,
// and run it on a node that has it.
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

	"github.com/klauspost/compress/gzip"

	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	tarBlock = 512
	// File sizes are rounded up to a multiple of diskBlock, and every tar entry counts as at least one block.
	diskBlock = 4 << 10
	// readAtOnce is how many compressed bytes are read at once. They can unpack to a thousand times as much.
	readAtOnce = 64 << 10
)

// Layer describes what Copy has copied.
type Layer struct {
	Digest       string // of the tar as it was sent
	DiffID       string // of the tar with the trailer
	StoredDigest string // of all that was written
	Unpacked     int64  // about how many bytes its files need on a disk
}

// Copy copies a gzip-compressed tar, and appends the trailer. limit is the maximum unpacked size in bytes. Copy returns read and write
// errors unchanged, and returns a *task.Error as soon as it finds the layer damaged or too large.
func Copy(to io.Writer, from io.Reader, limit int64) (Layer, error) {
	stored := sha256.New()
	to = io.MultiWriter(to, stored)
	source := &watched{Reader: io.TeeReader(from, to)}
	unzipped, err := gzip.NewReader(bufio.NewReaderSize(source, readAtOnce))
	if err != nil {
		return Layer{}, cmp.Or(source.err, invalid("the layer is not compressed with gzip"))
	}
	plain := &hashed{from: unzipped, sum: sha256.New(), limit: limit}
	unpacked, err := measure(tar.NewReader(plain), limit)
	if err == nil {
		_, err = io.Copy(io.Discard, plain) // the digest covers the padding at the end
	}
	if err != nil && !errors.As(err, new(*task.Error)) {
		err = invalid(fmt.Sprintf("the layer is damaged, or is not a tar (%v): save or build the image again", err))
	}
	if err = cmp.Or(source.err, err); err != nil {
		return Layer{}, err
	}
	l := Layer{Digest: digestOf(plain.sum), Unpacked: max(unpacked, plain.size)}
	zipped, _ := gzip.NewWriterLevel(to, gzip.StatelessCompression) // the level is valid
	if _, err := io.MultiWriter(zipped, plain.sum).Write(trailer(plain.size)); err != nil {
		return Layer{}, err
	}
	err = zipped.Close()
	l.DiffID, l.StoredDigest = digestOf(plain.sum), digestOf(stored)
	return l, err
}

// trailer returns the bytes to append to a tar of the given size. They begin with the end-of-archive marker, which some tools omit.
func trailer(size int64) []byte {
	b := make([]byte, roundUp(size, tarBlock)-size+3*tarBlock)
	copy(b[len(b)-tarBlock:], rand.Text())
	return b
}

// measure reads a tar to its end, and returns the space that it needs on a disk. A sparse file counts with its
// whole length, because the engine fills its holes.
func measure(entries *tar.Reader, limit int64) (total int64, err error) {
	for previous := "/"; ; {
		h, err := entries.Next()
		if err == io.EOF {
			return total, nil
		} else if err != nil {
			return 0, err
		}
		if strings.HasPrefix(path.Clean(h.Name)+"/", "../") {
			return 0, invalid(fmt.Sprintf("the layer has the file %.200q, which is outside of the image", h.Name))
		}
		name := path.Join("/", h.Name)
		total += diskBlock*newParents(previous, name) + max(diskBlock, roundUp(min(h.Size, limit+1), diskBlock))
		if total > limit {
			return 0, TooLarge(limit)
		}
		previous = name + "/"
	}
}

// newParents counts the parent directories of an entry that it does not share with the previous entry. A tar need not list parent
// directories, so a single entry can create thousands.
func newParents(previous, name string) int64 {
	same := 0
	for same < min(len(previous), len(name)) && previous[same] == name[same] {
		same++
	}
	return int64(strings.Count(name[same:], "/"))
}

// TooLarge returns the refusal of an image whose files need more than limit bytes.
func TooLarge(limit int64) error {
	return &task.Error{Code: task.CodeTooLarge, Message: fmt.Sprintf("the image unpacks to more than %s, which is the limit (each file and directory counts with at least %s): "+
		"make it smaller, and send large data to the task as files", api.Size(limit), api.Size(diskBlock))}
}

func invalid(why string) error { return &task.Error{Code: task.CodeInvalidImage, Message: why} }

func roundUp(n, unit int64) int64 { return (n + unit - 1) / unit * unit }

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
