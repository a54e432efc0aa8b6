package server

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// HostLists gives access to the host allowlists of a node's attempts.
type HostLists interface {
	// AwaitHosts waits until an attempt's allowlist has at least the given version, and older lists no longer apply. It
	// returns the hosts to which the attempt was denied access. If the attempt has not been assigned to the node yet,
	// AwaitHosts waits for the assignment too. It fails when the attempt or ctx has ended.
	AwaitHosts(ctx context.Context, id task.AttemptID, version uint64) ([]task.RefusedHost, error)
}

// Networks lets control nodes wait for a change of an attempt's host allowlist. It implements rpc.NetworksServer.
type Networks struct {
	rpc.UnimplementedNetworksServer
	lists HostLists
}

// NewNetworks returns a server through which control nodes wait for a new allowlist to take effect.
func NewNetworks(lists HostLists) *Networks { return &Networks{lists: lists} }

// Await waits until the requested version of an attempt's host allowlist is in effect. It returns the hosts to which
// the attempt was denied access.
func (s *Networks) Await(ctx context.Context, q *ecsv1.NetworkRequest) (*ecsv1.NetworkAnswer, error) {
	refused, err := s.lists.AwaitHosts(ctx, wire.ToAttemptID(q.GetToken()), q.GetHostsVersion())
	switch {
	case ctx.Err() != nil:
		return nil, status.FromContextError(ctx.Err()).Err()
	case err != nil:
		return nil, status.Error(codes.NotFound, err.Error())
	}
	return &ecsv1.NetworkAnswer{RefusedHosts: wire.FromRefusedHosts(refused)}, nil
}
