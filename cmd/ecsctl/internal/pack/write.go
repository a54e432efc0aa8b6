package pack

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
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

	"ecs/proto/api"
)

const (
	sticky = 0o1000 // the bit in a tar's mode
	// readAhead is how much of a file is read before its reported size is believed.
	readAhead = 256 << 10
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
	// Only this format keeps fractions of a second, and make compares them.
	h := &tar.Header{Format: tar.FormatPAX, Name: strings.TrimPrefix(e.dst, "/"), Mode: int64(e.mode), ModTime: e.info.ModTime()}
	var content io.Reader = strings.NewReader("")
	switch {
	case e.info.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, cmp.Or(h.Name, ".")+"/"
		if e.info.Mode()&fs.ModeSticky != 0 {
			h.Mode |= sticky
		}
	case e.link != "":
		h.Typeflag, h.Linkname = tar.TypeSymlink, e.link
	default:
		file, err := os.Open(e.src)
		if err != nil {
			return err
		}
		defer file.Close()
		if content, err = measure(file, h); err != nil {
			return err
		}
	}
	if e.name != "" {
		h.PAXRecords = map[string]string{api.TarNameRecord: e.name}
	}
	if !withTime {
		h.ModTime = time.Time{}
	}
	if err := w.WriteHeader(h); err != nil {
		return fmt.Errorf("%s: %w", e.src, err)
	}
	_, err := io.CopyN(w, content, h.Size)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%s became shorter while it was sent", e.src)
	}
	return err
}

// measure sets the size and the time of a regular file's header, and returns the content. The files
// in /proc and /sys report a wrong size, so it reads the beginning.
func measure(file *os.File, h *tar.Header) (io.Reader, error) {
	start, err := io.ReadAll(io.LimitReader(file, readAhead))
	if err != nil {
		return nil, err
	}
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	h.Typeflag, h.Size, h.ModTime = tar.TypeReg, int64(len(start)), info.ModTime()
	if h.Size == readAhead {
		if h.Size = info.Size(); h.Size < readAhead {
			return nil, fmt.Errorf("%s is longer than its size says: copy it to an ordinary file first", file.Name())
		}
	}
	return io.MultiReader(bytes.NewReader(start), file), nil
}
