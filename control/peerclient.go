package control

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"ecs/control/replica"
	"ecs/control/state"
	"ecs/proto/ecs/v1/rpc"
)

// Metadata of calls between control nodes: the lineage of the caller's state.
const (
	headerCluster  = "ecs-cluster"
	headerRecovery = "ecs-recovery"
)

// peerClient returns a client for another control node.
func (s *Server) peerClient(conn grpc.ClientConnInterface) rpc.PeersClient {
	return rpc.NewPeersClient(incarnationConn{conn, s.replica})
}

// incarnationConn adds the caller's lineage to each call.
type incarnationConn struct {
	grpc.ClientConnInterface
	replica *replica.Node
}

// Invoke implements grpc.ClientConnInterface; Peers has no streams.
func (i incarnationConn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	l := i.replica.IncarnationID()
	ctx = metadata.AppendToOutgoingContext(ctx, headerCluster, l.Cluster, headerRecovery, l.Recovery)
	return i.ClientConnInterface.Invoke(ctx, method, args, reply, opts...)
}

// checkIncarnation refuses calls from a node whose state has another history.
func (s *Server) checkIncarnation(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	first := func(key string) string {
		if all := md.Get(key); len(all) > 0 {
			return all[0]
		}
		return ""
	}
	theirs := state.IncarnationID{Cluster: first(headerCluster), Recovery: first(headerRecovery)}
	if ours := s.replica.IncarnationID(); ours.Foreign(theirs) {
		return status.Errorf(codes.FailedPrecondition, "a control node of cluster %s, recovery %q, called one of cluster %s, recovery %q: "+
			"remove the directory raft in its data directory and start it again (runbook: Lost majority)", theirs.Cluster, theirs.Recovery, ours.Cluster, ours.Recovery)
	}
	return nil
}
