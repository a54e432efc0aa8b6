// Package content reads single blobs from the containerd image store of a Docker Engine, wherever that engine runs.
//
// The engine's HTTP API can only save a whole image. But the engine also serves BuildKit's gRPC API, which docker
// buildx uses, and that API includes containerd's content service for reading. It needs no shared network or files.
package content

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"

	contentapi "github.com/containerd/containerd/api/services/content/v1"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
)

// Dialer opens a connection to the engine's API.
type Dialer func(context.Context) (net.Conn, error)

// Store is the content store of an engine. It is safe for concurrent use.
type Store struct {
	conn   *grpc.ClientConn
	client contentapi.ContentClient
}

// New returns the store of an engine, and connects at the first use. The caller must close it.
func New(dial Dialer) (*Store, error) {
	conn, err := grpc.NewClient("passthrough:///docker",
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return connect(ctx, dial) }),
		grpc.WithTransportCredentials(insecure.NewCredentials())) // The dialer has done any TLS or SSH.
	if err != nil {
		return nil, err
	}
	return &Store{conn: conn, client: contentapi.NewContentClient(conn)}, nil
}

// Close ends the connection and all reads.
func (s *Store) Close() {
	_ = s.conn.Close() // It fails only when it is called twice.
}

// Open returns a blob without reading it, or nil if the store lacks it. The blob can be read until ctx ends, and
// sequential reads are fastest. Open fails if the engine has no content service. The errors of Open and of reads have
// the type *os.PathError, so that callers can distinguish them from errors about corrupt content.
func (s *Store) Open(ctx context.Context, digest string) (*io.SectionReader, error) {
	response, err := s.client.Info(ctx, &contentapi.InfoRequest{Digest: digest})
	if status.Code(err) == codes.NotFound {
		return nil, nil
	}
	if err != nil {
		return nil, failure(ctx, digest, err)
	}
	b := &blob{ctx: ctx, client: s.client, digest: digest}
	return io.NewSectionReader(b, 0, response.GetInfo().GetSize()), nil
}

func failure(ctx context.Context, digest string, err error) error {
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case errors.Is(err, io.EOF):
		err = errors.New("docker has sent only a part of it")
	default:
		err = fmt.Errorf("docker has failed: %s", status.Convert(err).Message())
	}
	return &os.PathError{Op: "read", Path: digest, Err: err}
}

// blob keeps one stream open from each read to the next, because a request for every read would be slow.
type blob struct {
	ctx    context.Context // It is kept here because ReadAt takes no context.
	client contentapi.ContentClient
	digest string

	mu     sync.Mutex
	stream contentapi.Content_ReadClient // nil before the first read and after a failure
	cancel context.CancelFunc            // ends the stream
	unread []byte                        // the rest of the stream's last message
	offset int64                         // where unread begins in the blob
}

// ReadAt implements io.ReaderAt for ranges within the blob.
func (b *blob) ReadAt(p []byte, offset int64) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n, err := b.read(p, offset)
	if err != nil {
		b.stream = nil
		return n, failure(b.ctx, b.digest, err)
	}
	return n, nil
}

func (b *blob) read(p []byte, offset int64) (n int, err error) {
	if b.stream == nil || offset != b.offset {
		if err := b.startAt(offset); err != nil {
			return 0, err
		}
	}
	for n < len(p) {
		if len(b.unread) == 0 {
			message, err := b.stream.Recv()
			if err != nil {
				return n, err
			}
			b.unread = message.GetData()
		}
		copied := copy(p[n:], b.unread)
		b.unread = b.unread[copied:]
		b.offset += int64(copied)
		n += copied
	}
	return n, nil
}

// startAt replaces the stream by one that has the blob from offset to its end.
func (b *blob) startAt(offset int64) (err error) {
	if b.cancel != nil {
		b.cancel()
	}
	ctx, cancel := context.WithCancel(b.ctx)
	b.cancel = cancel
	b.unread = nil
	b.offset = offset
	b.stream, err = b.client.Read(ctx, &contentapi.ReadContentRequest{Digest: b.digest, Offset: offset})
	return err
}
