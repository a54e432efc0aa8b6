package sparse

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"strconv"

	"ecs/internal/tarfile"
)

// recordPrefix begins the names of the format's PAX records. archive/tar refuses to write such records, so it is given
// names with disguisedPrefix, which are corrected afterwards. Both prefixes have the same length.
const recordPrefix, disguisedPrefix = "GNU.sparse.", "GNU_sparse."

// Writer is a tar.Writer that can also write sparse files.
type Writer struct {
	*tar.Writer
	out struct{ io.Writer }
}

// NewWriter returns a Writer that writes an archive to the given writer.
func NewWriter(to io.Writer) *Writer {
	w := new(Writer)
	w.out.Writer = to
	w.Writer = tar.NewWriter(&w.out)
	return w
}

// WriteFileHeader begins a regular file of h.Size bytes, which has data only in the given extents. The caller then
// writes the data of those extents. A file with holes must respect MaxLength and MaxExtents.
func (w *Writer) WriteFileHeader(h *tar.Header, data Map) error {
	if data.Bytes() == h.Size {
		return w.WriteHeader(h)
	}
	encoded := encodeMap(data, h.Size)
	records := map[string]string{
		disguisedPrefix + "major":    "1",
		disguisedPrefix + "minor":    "0",
		disguisedPrefix + "realsize": strconv.FormatInt(h.Size, 10),
	}
	disguised := len(records)
	maps.Copy(records, h.PAXRecords)
	stored := *h
	stored.Format = tar.FormatPAX
	stored.PAXRecords = records
	stored.Size = int64(len(encoded)) + data.Bytes()
	header, err := w.captureHeader(&stored)
	if err != nil {
		return err
	}
	// The records follow the first block, sorted by name. The disguised ones come before all that can hold a file's
	// name or attributes, so the replacement cannot change those.
	corrected := bytes.Replace(header[tarfile.Block:], []byte(disguisedPrefix), []byte(recordPrefix), disguised)
	copy(header[tarfile.Block:], corrected)
	if _, err := w.out.Write(header); err != nil {
		return err
	}
	_, err = w.Write(encoded)
	return err
}

// captureHeader begins an entry, but returns the bytes of its header instead of writing them.
func (w *Writer) captureHeader(h *tar.Header) ([]byte, error) {
	if err := w.Flush(); err != nil {
		return nil, err
	}
	var header bytes.Buffer
	to := w.out.Writer
	w.out.Writer = &header
	err := w.WriteHeader(h)
	w.out.Writer = to
	return header.Bytes(), err
}

// encodeMap returns the number of extents and then the offset and the length of each, one number on a line. The text is
// padded to whole blocks.
func encodeMap(data Map, length int64) []byte {
	text := fmt.Appendln(nil, len(data)+1)
	for _, e := range data {
		text = fmt.Appendf(text, "%d\n%d\n", e.Offset, e.Length)
	}
	// GNU tar needs an empty extent at the end to give a file that ends with a hole its length.
	text = fmt.Appendf(text, "%d\n0\n", length)
	padding := tarfile.Padded(int64(len(text))) - int64(len(text))
	return append(text, make([]byte, padding)...)
}
