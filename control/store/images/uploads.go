package images

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io"
	"time"

	"github.com/klauspost/compress/gzip"

	"ecs/control/state"
	"ecs/internal/tarfile/packed"
	"ecs/internal/task"
)

// The files that a caller uploads for a build are kept as a layer that belongs to no image. So they have the limits
// of a layer, count towards the stored bytes of their owner, and expire by themselves.

var errNoUpload = &task.Error{Code: task.CodeLayersMissing, Message: "the files were not uploaded, or have been removed since: build the template again"}

func uploadDigest(name string) string { return digestOf([]byte("the upload " + name)) }

// HasUpload reports whether an owner has an upload with that name, and will still have it for the time of a build.
func (s *Service) HasUpload(owner, name string) bool {
	b := s.state.Snapshot().Images().Blob(owner, uploadDigest(name))
	return b != nil && !b.Lost && time.Since(b.ChangedAt) < keepUnused/2
}

// PutUpload stores a tar, which may be compressed with gzip. Uploads of one owner with the same name must be equal.
func (s *Service) PutUpload(ctx context.Context, owner, name string, content io.Reader) error {
	put := func(zipped io.Reader) error {
		_, err := s.blobs.putLayer(ctx, owner, zipped, func(string) (string, error) { return uploadDigest(name), nil })
		return err
	}
	from := bufio.NewReader(content)
	if magic, _ := from.Peek(2); bytes.Equal(magic, []byte{0x1f, 0x8b}) {
		return put(from)
	}
	return packed.Pipe(func(to io.Writer) error {
		zipped, _ := gzip.NewWriterLevel(to, gzip.StatelessCompression) // the level is valid
		_, err := io.Copy(zipped, from)
		if err != nil {
			return err
		}
		return zipped.Close()
	}, put)
}

// ReadUpload streams the tar of an upload through the callback convert, and passes the result to the callback use. Decompression and
// conversion share this node's cores fairly with other owners. The second callback holds no core, so it may block indefinitely.
func (s *Service) ReadUpload(ctx context.Context, owner, name string, convert func(to io.Writer, tar io.Reader) error, use func(io.Reader) error) error {
	b := s.state.Snapshot().Images().Blob(owner, uploadDigest(name))
	if b == nil {
		return errNoUpload
	}
	if err := s.blobs.uploads.Await(ctx, owner, 1); err != nil {
		return err
	}
	defer s.blobs.uploads.Release(owner, 1)
	return packed.Pipe(func(to io.Writer) error { return s.blobs.unzip(ctx, b, to, convert) }, use)
}

func (s *blobStore) unzip(ctx context.Context, b *state.Blob, to io.Writer, convert func(io.Writer, io.Reader) error) error {
	return packed.Pipe(func(zipped io.Writer) error {
		return s.read(ctx, b, 0, func(data []byte) error {
			_, err := zipped.Write(data)
			return err
		})
	}, func(zipped io.Reader) error {
		paced := &pacedCopy{ctx: ctx, cores: s.cores, owner: b.Owner, from: zipped, to: to}
		defer paced.release()
		plain, _, err := packed.NewReader(bufio.NewReaderSize(pacedReads{paced}, 64<<10))
		if err != nil {
			return err
		}
		return convert(paced, plain)
	})
}

// pacedReads makes a pacedCopy hold a core after each read too, because a conversion may write nothing for a long time.
type pacedReads struct{ *pacedCopy }

func (c pacedReads) Read(p []byte) (int, error) {
	n, err := c.pacedCopy.Read(p)
	return n, cmp.Or(err, c.hold())
}
