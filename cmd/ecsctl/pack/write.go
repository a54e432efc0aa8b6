package pack

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"ecs/proto/api"
)

// Write writes the files as a tar whose names are below the root directory of the container.
func (f *Files) Write(to io.Writer) error { return f.write(to, true) }

// Compressed returns the tar, compressed with gzip.
func (f *Files) Compressed() ([]byte, error) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if err := errors.Join(f.Write(w), w.Close()); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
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
	buffer := bufio.NewWriterSize(to, 256<<10)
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
	case e.info.IsDir() && h.Name == "":
		h.Typeflag, h.Name = tar.TypeDir, "./"
	case e.info.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
	case e.link != "":
		h.Typeflag, h.Linkname = tar.TypeSymlink, e.link
	default:
		file, err := os.Open(e.src)
		if err != nil {
			return err
		}
		defer file.Close()
		now, err := file.Stat()
		if err != nil {
			return err
		}
		h.Typeflag, h.Size, h.ModTime, content = tar.TypeReg, now.Size(), now.ModTime(), file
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
