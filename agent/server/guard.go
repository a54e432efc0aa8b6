package server

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/proto/ecs/v1/rpc"
)

// Grants decides whether another agent may copy an attempt's stdout and stderr from this node. Other agents make such
// copies when this node leaves the cluster.
type Grants interface {
	// MayRead returns nil if the leader has told the given node to copy the attempt's stdout and stderr from this node.
	// Otherwise it returns an error. The other node's request can arrive before the leader's message about it, so
	// MayRead may wait briefly for that message. It stops waiting when ctx ends.
	MayRead(ctx context.Context, node string, tok task.AttemptID) error
}

// Guard authorizes the requests to an agent's gRPC server. Control nodes may make any request. Requests from other
// agents are refused, with one exception: when this node leaves the cluster, the leader tells other agents to copy the
// stdout and stderr of its attempts. Each of those agents may read only the output that it was told to copy.
type Guard struct {
	// Peer returns the identity in the caller's certificate.
	Peer   func(context.Context) (pki.Identity, error)
	Grants Grants
}

// Unary returns an interceptor that allows unary calls only from control nodes.
func (g *Guard) Unary() grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		if err := g.Control(ctx); err != nil {
			return nil, err
		}
		return handle(ctx, req)
	}
}

// Stream returns an interceptor that allows streaming calls only from control nodes. The exception is Server.Read,
// which sends an attempt's stdout or stderr. That method checks the calling node itself, because the permission depends
// on the requested attempt.
func (g *Guard) Stream() grpc.StreamServerInterceptor {
	return func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
		if info.FullMethod != rpc.Output_Read_FullMethodName {
			if err := g.Control(s.Context()); err != nil {
				return err
			}
		}
		return handle(srv, s)
	}
}

// Control returns an error unless the caller is a control node.
func (g *Guard) Control(ctx context.Context) error {
	peer, err := g.peer(ctx)
	if err != nil {
		return err
	}
	if peer.Role != pki.RoleControl {
		return status.Errorf(codes.PermissionDenied, "%s %s is not allowed to make this request", peer.Role, peer.ID)
	}
	return nil
}

// checkRead returns an error unless the calling node may read the attempt's stdout and stderr.
func (g *Guard) checkRead(ctx context.Context, tok task.AttemptID) error {
	peer, err := g.peer(ctx)
	switch {
	case err != nil:
		return err
	case peer.Role == pki.RoleControl:
		return nil
	case peer.Role != pki.RoleAgent:
		return status.Errorf(codes.PermissionDenied, "%s %s is not allowed to read output", peer.Role, peer.ID)
	}
	if err := g.Grants.MayRead(ctx, peer.ID, tok); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

func (g *Guard) peer(ctx context.Context) (pki.Identity, error) {
	peer, err := g.Peer(ctx)
	if err != nil {
		return peer, status.Errorf(codes.Unauthenticated, "can't identify the caller: %v", err)
	}
	return peer, nil
}
