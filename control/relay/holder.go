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

// answerWithin is how long an agent may take to delete output, or to show that it has it.
const answerWithin = 5 * time.Second

// Discard deletes the output of one result of task.Task.AllOutput from the agent that holds it, if one does.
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
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	for _, a := range t.Attempts {
		// The agent may also have earlier attempts whose output the state does not record.
		if a.Output != nil && a.Number != t.Result.Attempt {
			continue
		}
		request := &ecsv1.DiscardRequest{Token: wire.FromAttemptID(a.AttemptID(t.ID))}
		if _, err := rpc.NewOutputClient(conn).Discard(ctx, request); err != nil {
			return err
		}
	}
	return nil
}

// Probe returns nil if the agent still has those streams of a finished task that are nowhere else. If it has
// deleted one, or is gone, the error is a *task.Error with CodeOutputLost.
func (r *Relay) Probe(ctx context.Context, t *task.Task) error {
	if holder := r.peers.Snapshot().Node(t.Result.Holder()); holder == nil || holder.Status == task.Lost || holder.Status == task.Left {
		return outputLost(t, "its node is gone")
	}
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	for _, stream := range t.Result.OnlyOnAgent() {
		if err := r.Output(ctx, t, stream, t.Result.Stream(stream).Kept-1, 1, false, func(Chunk) error { return nil }); err != nil {
			return err
		}
	}
	return nil
}
