package sparse

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"ecs/internal/tarfile"
)

// maxRecorded limits the headers and the map of a sparse file together, in bytes.
const maxRecorded = 4 << 20

// These are the positions of two fields in the header block of a tar entry.
const sizeAt, sizeEnd, typeAt = 124, 136, 156

var errBadMap = errors.New("its map of holes does not match its entry")

// Reader reads the entries of an untrusted tar archive. A sparse file in another format than PAX 1.0 appears as a file
// without holes.
//
// Reader lets archive/tar parse and check all headers and maps, so it sees the same entries as Docker Engine. It
// records the bytes that archive/tar consumes, and takes the map from those.
type Reader struct {
	source  recorder
	entries *tar.Reader
	// data holds the unread data of the current entry if that is a sparse file. Otherwise it is nil.
	data *io.LimitedReader
}

// NewReader returns a Reader for the given archive.
func NewReader(from io.Reader) *Reader {
	r := &Reader{source: recorder{from: from}}
	r.entries = tar.NewReader(&r.source)
	return r
}

// Next advances to the next entry, and returns its header and the extents that have data. It returns io.EOF at the end
// of the archive. Next reads the rest of the previous entry first, so the caller must limit Map.Bytes.
func (r *Reader) Next() (*tar.Header, Map, error) {
	if err := r.finishEntry(); err != nil {
		return nil, nil, err
	}
	padding := r.source.padding()
	r.source.recorded = r.source.recorded[:0]
	r.source.recording = true
	h, err := r.entries.Next()
	r.source.recording = false
	if err != nil {
		return nil, nil, err
	}
	switch h.Typeflag {
	case tar.TypeLink, tar.TypeSymlink, tar.TypeChar, tar.TypeBlock, tar.TypeDir, tar.TypeFifo, tar.TypeXGlobalHeader:
		return h, nil, nil
	}
	isVersion1 := h.PAXRecords[recordPrefix+"major"] == "1" && h.PAXRecords[recordPrefix+"minor"] == "0"
	if h.Typeflag != tar.TypeReg || !isVersion1 {
		return h, Whole(h.Size), nil
	}
	data, err := mapOf(h, r.source.recorded[padding:])
	if err != nil {
		return nil, nil, fmt.Errorf("the sparse file %.100q is invalid: %w", h.Name, err)
	}
	r.data = &io.LimitedReader{R: &r.source, N: data.Bytes()}
	return h, data, nil
}

// Read reads the data of the current entry's extents, without the holes between them.
func (r *Reader) Read(p []byte) (int, error) {
	if r.data == nil {
		return r.entries.Read(p)
	}
	n, err := r.data.Read(p)
	if err == io.EOF && r.data.N > 0 {
		return n, io.ErrUnexpectedEOF
	}
	return n, err
}

func (r *Reader) finishEntry() error {
	_, err := io.Copy(io.Discard, r)
	if err != nil || r.data == nil {
		return err
	}
	// The data was read past r.entries, which has therefore lost its position. A new reader starts at the next block.
	r.data = nil
	r.entries = tar.NewReader(&r.source)
	_, err = io.CopyN(io.Discard, &r.source, r.source.padding())
	return err
}

// mapOf extracts the map of a sparse file from the bytes in which archive/tar has found the header h.
func mapOf(h *tar.Header, recorded []byte) (Map, error) {
	if h.Size > MaxLength {
		return nil, errors.New("it has 16 TiB or more")
	}
	if len(recorded) >= maxRecorded-tarfile.Block {
		return nil, errors.New("its headers are too long")
	}
	header, encoded := lastHeader(recorded)
	if header == nil {
		return nil, errBadMap
	}
	size, err := sizeField(header)
	if text := h.PAXRecords["size"]; text != "" {
		size, err = strconv.ParseInt(text, 10, 64)
	}
	data, mapErr := decodeMap(string(encoded))
	if cmp.Or(err, mapErr) != nil || size != int64(len(encoded))+data.Bytes() {
		return nil, errBadMap
	}
	return data, nil
}

// lastHeader skips the extended headers at the start of an entry. It returns the entry's own header block and the bytes
// after it, or nil if there is no such block.
func lastHeader(entry []byte) (header, rest []byte) {
	for len(entry) >= tarfile.Block {
		header, entry = entry[:tarfile.Block], entry[tarfile.Block:]
		kind := header[typeAt]
		if kind != tar.TypeXHeader && kind != tar.TypeGNULongName && kind != tar.TypeGNULongLink {
			return header, entry
		}
		size, err := sizeField(header)
		if err != nil || tarfile.Padded(size) > int64(len(entry)) {
			break
		}
		entry = entry[tarfile.Padded(size):]
	}
	return nil, nil
}

func sizeField(header []byte) (int64, error) {
	size, err := strconv.ParseUint(strings.Trim(string(header[sizeAt:sizeEnd]), " \x00"), 8, 64)
	return int64(size), err
}

// decodeMap is the inverse of encodeMap. archive/tar has already checked that the extents are in order and lie within
// the file.
func decodeMap(text string) (data Map, err error) {
	next := func() int64 {
		var line string
		line, text, _ = strings.Cut(text, "\n")
		n, lineErr := strconv.ParseInt(line, 10, 64)
		err = cmp.Or(err, lineErr)
		return n
	}
	for left := next(); left > 0 && err == nil; left-- {
		e := Extent{Offset: next(), Length: next()}
		if e.Length > 0 {
			data = append(data, e)
		}
	}
	return data, err
}

// recorder is a reader that counts the bytes that it passes on. While recording is set, it also keeps about maxRecorded
// of them.
type recorder struct {
	from      io.Reader
	offset    int64
	recording bool
	recorded  []byte
}

func (r *recorder) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	r.offset += int64(n)
	if r.recording && len(r.recorded) < maxRecorded {
		r.recorded = append(r.recorded, p[:n]...)
	}
	return n, err
}

// padding returns the number of bytes up to the start of the next block.
func (r *recorder) padding() int64 { return tarfile.Padded(r.offset) - r.offset }
