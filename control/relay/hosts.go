package relay

import (
	"context"
	"fmt"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// AwaitHosts waits until the task's live attempt can use no list of hosts that is older than version, and
// returns the hosts that the attempt has been refused.
func (r *Relay) AwaitHosts(ctx context.Context, t *task.Task, version uint64) ([]task.RefusedHost, error) {
	conn, live, err := r.toLive(t)
	if err != nil {
		return nil, err
	}
	answer, err := rpc.NewNetworksClient(conn).Await(ctx, &ecsv1.NetworkRequest{Token: wire.FromAttemptID(live.AttemptID(t.ID)), HostsVersion: version})
	if err != nil {
		return nil, fmt.Errorf("ask node %s about the network of task %s: %w", live.Node, t.ID, err)
	}
	return wire.ToReportedHosts(answer.GetRefusedHosts()), nil
}
