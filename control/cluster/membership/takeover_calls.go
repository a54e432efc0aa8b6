package membership

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/pki"
	"ecs/internal/wait"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// ServerOptions guard the calls with which a node follows a cluster. A node that is refused tries
// its next control node. identify returns who makes a call.
func (t *Takeover) ServerOptions(identify func(context.Context) (pki.Identity, error)) []grpc.ServerOption {
	check := func(ctx context.Context, method string, req any) error {
		join, _ := req.(*ecsv1.JoinRequest) // Roster refuses nodes that have the data of another incarnation.
		joins := join.GetEmpty() || method == rpc.Sessions_Session_FullMethodName
		if !joins && method != rpc.GossipKeys_Ring_FullMethodName && method != rpc.Certificates_Revoked_FullMethodName {
			return nil
		}
		caller, err := identify(ctx)
		if err != nil {
			return err
		}
		if !wait.IsClosed(t.cfg.Raft.Ready()) {
			return status.Error(codes.Unavailable, "the control node is still reading its data")
		}
		if err := t.accept(caller.ID, joins); err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
		return nil
	}
	return []grpc.ServerOption{
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := check(ctx, info.FullMethod, req); err != nil {
				return nil, err
			}
			return next(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(server any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := check(stream.Context(), info.FullMethod, nil); err != nil {
				return err
			}
			return next(server, stream)
		}),
	}
}
