package save

import (
	"fmt"
	"hash"
	"io"

	"google.golang.org/grpc"

	"crypto/rand"
	"crypto/sha256"

	"ecs/agent/runtime"
	"ecs/internal/tarfile"
	"ecs/internal/tarfile/packed"
	ecsv1 "ecs/proto/ecs/v1"
)

// Layer implements rpc.SavesServer.
func (s *Server) Layer(q *ecsv1.SaveRequest, stream grpc.ServerStreamingServer[ecsv1.LayerPiece]) error {
	ctx := stream.Context()
	return s.serve(ctx, q, s.baseSlots, func(files runtime.Saver) error {
		origin, err := files.Origin(ctx)
		if err != nil {
			return err
		}
		from, to := int(q.GetFromLayer()), int(q.GetToLayer())
		// The requested range can be invalid even though the control node took it from this node's own list of layers.
		// If this node has found the image to be damaged since it sent that list, origin.Layers is now empty.
		if from >= to || to > len(origin.Layers) {
			return fmt.Errorf("%w: its node cannot send a layer of its image: try again", runtime.ErrSaveLater)
		}
		zip := packed.NewWriter(packed.Sender(func(p []byte) error { return stream.Send(&ecsv1.LayerPiece{Data: p}) }), true)
		defer zip.Abandon()
		plain := &measured{to: zip, sum: sha256.New()}
		onDisk, err := files.WriteLayer(ctx, origin.Layers[:to], to-from, plain)
		if err == nil {
			_, err = plain.Write(tarfile.Trailer(plain.size, rand.Text()))
		}
		if err == nil {
			err = zip.Close()
		}
		if err != nil {
			return err
		}
		return stream.Send(&ecsv1.LayerPiece{DiffId: fmt.Sprintf("sha256:%x", plain.sum.Sum(nil)),
			Unpacked: max(onDisk.Data, plain.size) + onDisk.Holes, Holes: onDisk.Holes, TarBytes: plain.size})
	})
}

// measured is a writer that hashes and counts what it passes on.
type measured struct {
	to   io.Writer
	sum  hash.Hash
	size int64
}

func (m *measured) Write(p []byte) (int, error) {
	m.sum.Write(p)
	m.size += int64(len(p))
	return m.to.Write(p)
}
