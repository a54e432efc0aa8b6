package relay

import (
	"context"
	"errors"
	"time"

	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// discardWithin is how long an agent may take to delete output.
const discardWithin = 5 * time.Second

// Discard deletes the output of a finished task from the agent that holds it, if one does.
func (r *Relay) Discard(ctx context.Context, t *task.Task) error {
	holder := r.peers.Snapshot().Node(t.Result.Holder())
	if t.Result.OutputAddr == "" || holder == nil || holder.Status == task.Left {
		return nil
	}
	if !r.peers.Snapshot().RegisteredSinceRecovery(holder.ID) {
		return errors.New("its agent has not joined this cluster since the restore, and may belong to one that still runs")
	}
	conn, err := r.agents.To(r.holderAddr(t.Result))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, discardWithin)
	defer cancel()
	for i := range t.Attempts {
		if _, err := rpc.NewOutputClient(conn).Discard(ctx, &ecsv1.DiscardRequest{Token: wire.FromAttemptID(t.Attempts[i].AttemptID(t.ID))}); err != nil {
			return err
		}
	}
	return nil
}
