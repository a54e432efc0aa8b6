package archive

import (
	"bufio"
	"cmp"
	"io"

	"ecs/internal/tarfile/packed"
)

// Layer is one layer of an Image.
type Layer struct {
	Digest  string // of the uncompressed tar, as the configuration states it
	content *io.SectionReader
}

// Omitted reports whether the archive names the layer but lacks its content. Then the other methods must not be called.
func (l Layer) Omitted() bool { return l.content == nil }

// Size returns the number of bytes that the layer has in the archive.
func (l Layer) Size() int64 { return l.content.Size() }

// WriteCompressed writes the layer as a tar that is compressed with zstd or gzip. progress gets the Size bytes of the archive
// as they are read. The digest is not checked, because the cluster has to do that anyway.
func (l Layer) WriteCompressed(to, progress io.Writer, zstd bool) error {
	// The content is read once and in order, because it may come from a stream.
	from := bufio.NewReaderSize(io.TeeReader(io.NewSectionReader(l.content, 0, l.Size()), progress), bufferSize)
	start, err := from.Peek(magicBytes)
	if err != nil && err != io.EOF {
		return damaged(err)
	}
	if !zstd && compressionOf(string(start)) == withGzip {
		_, err := io.Copy(to, from)
		return err
	}
	plain, err := decompress(from)
	if err != nil {
		return damaged(err)
	}
	defer plain.Close()
	var unwritten error
	compressor := packed.NewWriter(packed.Sender(func(p []byte) error {
		_, unwritten = to.Write(p)
		return unwritten
	}), zstd)
	if _, err = io.Copy(compressor, plain); err == nil {
		err = compressor.Close()
	}
	compressor.Abandon()
	return cmp.Or(unwritten, damaged(err))
}
