package pack

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"
	"time"

	"ecs/internal/tarfile"
	"ecs/proto/api"
)

// Write writes the files as a tar whose names are below the root directory of the container.
func (f *Files) Write(to io.Writer) error { return f.write(to, true) }

// TarBytes estimates the size of the tar.
func (f *Files) TarBytes() int64 {
	const headers, end = 2 << 10, 1 << 10
	return f.Bytes + int64(f.Len())*headers + end
}

// Compressed returns the tar, compressed with gzip.
func (f *Files) Compressed() ([]byte, error) { return f.CompressedWithin(math.MaxInt) }

// ErrTooLarge is the error of CompressedWithin for a tar that exceeds the limit.
var ErrTooLarge = errors.New("the compressed files are too large")

// CompressedWithin is like Compressed, but gives up once the result has more bytes than limit.
func (f *Files) CompressedWithin(limit int) ([]byte, error) {
	b := &limitedBuffer{limit: limit}
	w := gzip.NewWriter(b)
	if err := errors.Join(f.Write(w), w.Close()); err != nil {
		return nil, err
	}
	return b.content, nil
}

type limitedBuffer struct {
	content []byte
	limit   int
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(p) > b.limit-len(b.content) {
		return 0, ErrTooLarge
	}
	b.content = append(b.content, p...)
	return len(p), nil
}

// Digest identifies the names, modes, links and content of the files. It leaves out their times, so
// that it is the same for a fresh checkout.
func (f *Files) Digest() (string, error) {
	sum := sha256.New()
	if err := f.write(sum, false); err != nil {
		return "", err
	}
	return fmt.Sprintf("sha256:%x", sum.Sum(nil)), nil
}

func (f *Files) write(to io.Writer, withTimes bool) error {
	buffer := bufio.NewWriterSize(to, int(min(f.TarBytes(), 256<<10))) // a batch may have a million small tars
	w := tar.NewWriter(buffer)
	for _, e := range f.all {
		if err := e.write(w, withTimes); err != nil {
			return err
		}
	}
	return errors.Join(w.Close(), buffer.Flush())
}

func (e *entry) write(w *tar.Writer, withTime bool) error {
	h := tarfile.Header(strings.TrimPrefix(e.dst, "/"), e.info.Mode()&^fs.ModePerm|e.mode, e.info.ModTime(), e.link)
	if e.name != "" {
		h.PAXRecords = map[string]string{api.TarNameRecord: e.name}
	}
	if !withTime {
		h.ModTime = time.Time{}
	}
	return tarfile.Write(w, h, e.src, func(path string) (fs.File, error) { return os.Open(path) })
}
