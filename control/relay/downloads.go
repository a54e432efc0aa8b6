package relay

import (
	"context"
	"fmt"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Downloads asks an agent for the attempts that wait for the download of their image.
func (r *Relay) Downloads(ctx context.Context, n *task.Node) (map[task.AttemptID]task.Download, error) {
	conn, err := r.agents.To(n.OutputAddr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", n.OutputAddr, err)
	}
	answer, err := rpc.NewDownloadsClient(conn).List(ctx, &ecsv1.DownloadsRequest{})
	if err != nil {
		return nil, fmt.Errorf("list the downloads of %s: %w", n.Name, err)
	}
	all := make(map[task.AttemptID]task.Download)
	for _, d := range answer.GetDownloads() {
		all[wire.ToAttemptID(d.GetToken())] = task.Download{Done: d.GetDone(), Total: d.GetTotal()}
	}
	return all, nil
}
