// Package blobs fetches the parts of stored images from the control nodes, because agents may not read the object store.
// Any control node can serve them, and a download continues at another one if its node fails.
//
// The random id of the image, which the assignment contains, is the agent's permission to read the image.
package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/outage"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// patience is how long a call is repeated while it makes no progress.
	patience = time.Minute
	// silence is how long a control node may send nothing. It is longer than that node waits for the store.
	silence = 40 * time.Second
	// idsAtOnce keeps a request below rpc.MaxMessage.
	idsAtOnce = 10_000
)

var (
	// ErrLost means that the cluster has removed a blob, or that it is missing or damaged in the object store.
	ErrLost = errors.New("the blob is lost")
	// ErrUnavailable means that no control node could serve a call.
	ErrUnavailable = errors.New("the object store or the control nodes are not available")
)

// Client is the client of rpc.BlobsServer. Its methods are safe for concurrent use. Their errors are ErrLost,
// ErrUnavailable and that of the context.
type Client struct {
	// Controls returns the gRPC addresses of the control nodes.
	Controls func() []string
	// Dial makes a connection. Each call has its own, so that a download never delays a heartbeat.
	Dial func(addr string) (*grpc.ClientConn, error)
}

// Manifest describes the image whose configuration has that id.
func (c *Client) Manifest(ctx context.Context, config string) (m *ecsv1.ImageManifest, err error) {
	err = c.repeat(ctx, outage.SilentFor, func(t *try) (err error) {
		m, err = t.Manifest(t.ctx, &ecsv1.BlobRequest{Id: config, Zstd: true})
		return err
	})
	return m, err
}

// Existing returns those of the blobs that the cluster still has.
func (c *Client) Existing(ctx context.Context, ids []string) (existing []string, _ error) {
	for some := range slices.Chunk(ids, idsAtOnce) {
		err := c.repeat(ctx, outage.SilentFor, func(t *try) error {
			answer, err := t.Existing(t.ctx, &ecsv1.BlobIDs{Ids: some})
			existing = append(existing, answer.GetIds()...)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return existing, nil
}

// Copy writes a layer. It also returns the errors of to.
func (c *Client) Copy(ctx context.Context, to io.Writer, id string) error {
	var offset int64
	var unwritten error
	err := c.repeat(ctx, outage.StalledFor, func(t *try) error {
		stream, err := t.Read(t.ctx, &ecsv1.BlobRequest{Id: id, Offset: offset, Zstd: true})
		for err == nil && unwritten == nil {
			var piece *ecsv1.BlobPiece
			if piece, err = stream.Recv(); err == nil {
				// A slow writer must not count as a silent control node.
				t.silent.Stop()
				t.watched.Received()
				_, unwritten = to.Write(piece.GetData())
				t.watched.Await()
				offset += int64(len(piece.GetData()))
				t.advanced = true
				t.silent.Reset(silence)
			}
		}
		if err == io.EOF {
			return nil
		}
		return err
	})
	return errors.Join(err, unwritten)
}

// try is one call to one control node.
type try struct {
	rpc.BlobsClient
	ctx      context.Context
	silent   *time.Timer // ends ctx
	watched  *outage.Request
	advanced bool
}

// repeat calls the control nodes in turn until one succeeds. It begins with a random one, to spread the load. It
// reports to the outage.Monitor of ctx, which counts a silence longer than limit as an outage.
func (c *Client) repeat(ctx context.Context, limit time.Duration, call func(*try) error) error {
	watched := outage.Begin(ctx, limit, func(after time.Duration) error {
		return fmt.Errorf("%w (no data for %s)", ErrUnavailable, after)
	})
	defer watched.End()
	pauses := wait.Backoff{First: 50 * time.Millisecond, Longest: 2 * time.Second}
	for turn, since := uint(rand.Uint32()), time.Now(); ; turn++ {
		advanced, err := c.once(ctx, turn, watched, call)
		unavailable := fmt.Errorf("%w (%s)", ErrUnavailable, status.Convert(err).Message())
		switch code := status.Code(err); {
		case err == nil:
			return nil
		case code == codes.NotFound || code == codes.DataLoss:
			return ErrLost
		case advanced || code == codes.ResourceExhausted: // a busy node is serving other agents, whose downloads will end
			since = time.Now()
			pauses.Reset()
			watched.Received()
			watched.Await()
		case time.Since(since) >= patience && ctx.Err() == nil:
			return unavailable
		default:
			watched.Failed(unavailable, time.Now())
		}
		if err := pauses.Wait(ctx); err != nil {
			return err
		}
	}
}

func (c *Client) once(ctx context.Context, turn uint, watched *outage.Request, call func(*try) error) (
	advanced bool, _ error) {
	addrs := slices.Sorted(slices.Values(c.Controls()))
	if len(addrs) == 0 {
		return false, errors.New("no control node is known")
	}
	conn, err := c.Dial(addrs[turn%uint(len(addrs))])
	if err != nil {
		return false, err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &try{BlobsClient: rpc.NewBlobsClient(conn), ctx: ctx, watched: watched}
	t.silent = time.AfterFunc(silence, cancel)
	defer t.silent.Stop()
	err = call(t)
	return t.advanced, err
}
