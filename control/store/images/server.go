package images

import (
	"context"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/internal/pki"
	"ecs/internal/shares"
	"ecs/internal/tarfile/packed"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// allDownloads is how many blobs this node sends at once for all owners; see package shares. Each needs about 1 MiB,
// and more of them would only share the node's network.
const allDownloads = 64

// Server implements rpc.BlobsServer, which describes its methods and errors.
type Server struct {
	rpc.UnimplementedBlobsServer
	state     State
	blobs     *blobStore
	peer      func(context.Context) (pki.Identity, error)
	downloads *shares.Pool
}

// NewServer returns the Server for the images of s. peer returns the identity in the certificate of a call's client.
func NewServer(s *Service, peer func(context.Context) (pki.Identity, error)) *Server {
	return &Server{state: s.state, blobs: s.blobs, peer: peer, downloads: shares.NewPool(allDownloads)}
}

// Manifest implements rpc.BlobsServer.
func (s *Server) Manifest(ctx context.Context, q *ecsv1.BlobRequest) (*ecsv1.ImageManifest, error) {
	var text []byte
	all, err := s.read(ctx, &ecsv1.BlobRequest{Id: q.GetId()}, true, func(data []byte) error {
		text = append(text, data...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	c, err := parseConfig(text)
	if err != nil {
		return nil, status.Error(codes.DataLoss, err.Error())
	}
	m := new(ecsv1.ImageManifest)
	c.RootFS.DiffIDs = nil
	for _, l := range all.Layers(all.BlobByID(q.GetId())) {
		c.RootFS.DiffIDs = append(c.RootFS.DiffIDs, l.DiffID)
		sent := &ecsv1.ImageManifest_Layer{Id: l.ID, Bytes: l.Bytes, Digest: l.StoredDigest, DiffId: l.DiffID,
			Unpacked: l.Unpacked + l.Holes, Holes: l.Holes, Content: l.Digest, TarBytes: l.TarBytes}
		if sendsPlain(l, q) {
			sent.Bytes, sent.Digest = l.TarBytes, l.DiffID
		}
		m.Layers = append(m.Layers, sent)
	}
	m.Config = c.encode()
	return m, nil
}

// sendsPlain reports whether a layer has to be sent without compression. An agent of an earlier release would pass zstd on
// to its engine, which may be unable to decompress it.
func sendsPlain(layer *state.Blob, q *ecsv1.BlobRequest) bool {
	return layer.TarBytes > 0 && !q.GetZstd()
}

// Read implements rpc.BlobsServer.
func (s *Server) Read(q *ecsv1.BlobRequest, out grpc.ServerStreamingServer[ecsv1.BlobPiece]) error {
	_, err := s.read(out.Context(), q, false, func(data []byte) error { return out.Send(&ecsv1.BlobPiece{Data: data}) })
	return err
}

// read passes a layer or a configuration to the callback in chunks, and returns the state snapshot in which it found the blob.
func (s *Server) read(ctx context.Context, q *ecsv1.BlobRequest, isConfig bool, take func([]byte) error) (state.Images, error) {
	id, offset := q.GetId(), q.GetOffset()
	all, err := s.stateWith(ctx, id)
	if err != nil {
		return all, err
	}
	b := all.BlobByID(id)
	switch {
	case b == nil || b.Digest == "":
		return all, status.Error(codes.NotFound, "the cluster has no such blob")
	case offset < 0 || isConfig != (len(b.Layers) > 0):
		return all, status.Error(codes.InvalidArgument, "the offset is negative, or the blob is of another kind")
	case !awaitTurn(ctx, s.downloads, b.Owner):
		return all, status.Error(codes.ResourceExhausted, "this node is sending too many layers at once")
	}
	defer s.downloads.Release(b.Owner, 1)
	if sendsPlain(b, q) {
		err = s.blobs.unzip(ctx, b, packed.Sender(take), func(to io.Writer, tar io.Reader) error {
			_, err := io.CopyN(io.Discard, tar, offset)
			if err == nil {
				_, err = io.Copy(to, tar)
			}
			return err
		})
	} else {
		err = s.blobs.read(ctx, b, offset, take)
	}
	if objects.IsLost(err) {
		return all, status.Error(codes.DataLoss, "a part of the image is missing or damaged in the object store")
	}
	return all, err
}

// Existing implements rpc.BlobsServer.
func (s *Server) Existing(ctx context.Context, q *ecsv1.BlobIDs) (*ecsv1.BlobIDs, error) {
	all, err := s.stateWith(ctx, q.GetIds()...)
	if err != nil {
		return nil, err
	}
	return &ecsv1.BlobIDs{Ids: slices.DeleteFunc(q.GetIds(), func(id string) bool { return all.BlobByID(id) == nil })}, nil
}

// stateWith checks that the caller is an agent, and returns a state that is recent enough to contain each given blob that exists. The agent
// got the ids from the leader, and this node may lag behind the leader.
func (s *Server) stateWith(ctx context.Context, ids ...string) (state.Images, error) {
	all := s.state.Snapshot().Images()
	if peer, err := s.peer(ctx); err != nil || peer.Role != pki.RoleAgent {
		return all, status.Error(codes.PermissionDenied, "only agents may read stored images")
	}
	if !s.state.CaughtUp() { // the agent's certificate may have been revoked while this node was down
		return all, status.Error(codes.Unavailable, "the replicated state is not up to date yet")
	}
	if !slices.ContainsFunc(ids, func(id string) bool { b := all.BlobByID(id); return b == nil || b.Digest == "" }) {
		return all, nil
	}
	err := s.state.Sync(ctx)
	return s.state.Snapshot().Images(), err
}
