// Package archive reads the images in the output of docker save, in OCI archives and in stores of OCI blobs.
//
// It uses the formats of go-containerregistry but not its tarball.Image, which needs a manifest.json,
// expects all layers to be compressed alike, and reads every compressed layer before it returns any.
package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
)

const (
	// maxEntries bounds the memory. An image has at most four entries for each layer.
	maxEntries = 50_000
	// maxName is far more than the name of a blob needs. Entries with longer names are ignored.
	maxName    = 256
	maxLinks   = 8
	bufferSize = 256 << 10
)

var (
	errTruncated = errors.New("the archive is incomplete: save or copy it again")
	errNoTar     = errors.New("this is not a tar archive: write one with `docker save -o FILE IMAGE`")
	errOnlyFiles = errors.New("the archive has files but no image, like the output of docker export: " +
		"use `docker save`, or make an image of the files with `docker import FILE NAME`")
)

// Archive is a tar whose files can be read in any order, also concurrently.
type Archive struct {
	data    io.ReaderAt
	copy    *os.File // nil if the archive is read in place
	entries map[string]entry
}

type entry struct {
	offset, size int64
	link         string // the name of the entry that has the content
}

// InPlace reports whether Open can read a file. Anything else needs Copy.
func InPlace(file *os.File) bool {
	info, err := file.Stat()
	return err == nil && info.Mode().IsRegular() && compressionAt(file) == uncompressed
}

// Open lists an uncompressed archive without reading its layers. data must stay open while the archive is used.
func Open(data io.ReaderAt) (*Archive, error) {
	a := &Archive{data: data}
	all := io.NewSectionReader(data, 0, 1<<62)
	return a, a.list(all, func() int64 {
		offset, _ := all.Seek(0, io.SeekCurrent) // cannot fail
		return offset
	})
}

// Close removes the temporary file, if there is one.
func (a *Archive) Close() {
	if a.copy != nil {
		_ = a.copy.Close() // its content is no longer needed
	}
}

// list notes where the files of a tar are. offset returns how far from has been read.
func (a *Archive) list(from io.Reader, offset func() int64) error {
	a.entries = map[string]entry{}
	files := tar.NewReader(from)
	for n := range maxEntries {
		h, err := files.Next()
		switch {
		case n == 0 && (err == io.EOF || errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) && offset() > 0):
			return a.whyNoTar()
		case err == io.EOF:
			return nil
		case err != nil:
			return damaged(err)
		case len(h.Name) > maxName || len(h.Linkname) > maxName:
			continue
		}
		switch name := path.Clean(h.Name); h.Typeflag {
		case tar.TypeReg:
			a.entries[name] = entry{offset: offset(), size: h.Size}
		case tar.TypeSymlink: // Docker Engine before 25 writes a repeated layer so
			a.entries[name] = entry{link: path.Join(path.Dir(name), h.Linkname)}
		case tar.TypeLink:
			a.entries[name] = entry{link: path.Clean(h.Linkname)}
		}
	}
	return errOnlyFiles
}

func (a *Archive) whyNoTar() error {
	switch start := beginning(a.data); {
	case start == "":
		return errors.New("the archive is empty: check that the command that wrote it has succeeded")
	case strings.HasPrefix(start, "\xff\xfe"):
		return errors.New("the archive was converted to UTF-16, as > does in PowerShell: write it with `docker save -o FILE IMAGE`")
	}
	return errNoTar
}

// file returns the content of a file, or nil if the archive lacks it.
func (a *Archive) file(name string) *io.SectionReader {
	e, found := a.entries[path.Clean(name)]
	for n := 0; found && n < maxLinks; n++ {
		if e.link == "" {
			return io.NewSectionReader(a.data, e.offset, e.size)
		}
		e, found = a.entries[e.link]
	}
	return nil
}

// damaged explains an error from reading an archive, unless the archive is not at fault.
func damaged(err error) error {
	switch {
	case err == nil, errors.Is(err, errTooLarge), errors.As(err, new(*os.PathError)):
		return err
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errTruncated
	}
	return fmt.Errorf("the archive is damaged (%w): save or copy it again", err)
}
