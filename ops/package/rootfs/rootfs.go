// Package rootfs packs the root file systems of container images that this repository builds
// without a registry.
package rootfs

import (
	"archive/tar"
	"bytes"
	"time"
)

// Entry is one file of an image.
type Entry struct {
	header tar.Header
	body   []byte
}

// File is a regular file that root owns. Names have no leading slash.
func File(name string, mode int64, body []byte) Entry {
	return Entry{tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: int64(len(body))}, body}
}

// Link is a symbolic link.
func Link(name, target string) Entry {
	return Entry{tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}, nil}
}

// Dir is a directory that root owns.
func Dir(name string, mode int64) Entry {
	return Entry{tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: mode}, nil}
}

// Of gives the entry to a user and the group of the same number.
func (e Entry) Of(id int) Entry {
	e.header.Uid, e.header.Gid = id, id
	return e
}

// Name returns the path of the entry.
func (e Entry) Name() string { return e.header.Name }

// Pack makes the archive. The same entries always give the same bytes.
func Pack(entries []Entry) ([]byte, error) {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, e := range entries {
		e.header.ModTime = time.Unix(0, 0)
		e.header.Format = tar.FormatUSTAR
		if err := w.WriteHeader(&e.header); err != nil {
			return nil, err
		}
		if _, err := w.Write(e.body); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
