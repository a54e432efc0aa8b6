package peer

import (
	"context"
	"fmt"
	"time"

	"ecs/control/await"
	"ecs/control/state"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// SyncTimeout is how long a read waits until this node is up to date.
const SyncTimeout = 5 * time.Second

// Snapshot returns this node's current replicated state.
func (c *Client) Snapshot() *state.Snapshot { return c.store.Snapshot() }

// CatchUp waits until this node has applied the log up to index.
func (c *Client) CatchUp(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, SyncTimeout)
	defer cancel()
	return c.raft.WaitApplied(ctx, index)
}

// Sync waits until this node has applied everything that was committed before the call. It
// retries until a leader answers, so that reads, like writes, succeed after an election.
func (c *Client) Sync(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, SyncTimeout)
	defer cancel()
	for {
		elected := c.raft.LeaderChanged()
		index, err := c.readIndex(ctx)
		if err == nil {
			if err := c.raft.WaitApplied(ctx, index); err != nil {
				return fmt.Errorf("catch up to index %d: %w", index, err)
			}
			return nil
		}
		if await.Either(ctx, leaderRetry, elected, nil) != nil {
			return err
		}
	}
}

func (c *Client) readIndex(ctx context.Context) (uint64, error) {
	if c.Leads() {
		return c.raft.ReadIndex(ctx)
	}
	leader, _ := c.raft.Leader()
	ctx, stop := c.withLeader(ctx, leader)
	defer stop()
	answer, err := AskLeader(ctx, c, rpc.PeersClient.ReadIndex, &ecsv1.ReadIndexRequest{}, "ask the leader for its commit index")
	return answer.GetIndex(), err
}

// FirstSync returns when this node is up to date for the first time. Call it once.
func (c *Client) FirstSync(ctx context.Context) error {
	if err := await.Signal(ctx, c.raft.Ready()); err != nil {
		return err
	}
	for {
		elected := c.raft.LeaderChanged()
		if c.Sync(ctx) == nil {
			close(c.synced)
			return nil
		}
		if err := await.Either(ctx, leaderRetry, elected, nil); err != nil {
			return err
		}
	}
}

// Synced returns a channel that is closed when FirstSync has succeeded.
func (c *Client) Synced() <-chan struct{} { return c.synced }

// CaughtUp reports whether this node has been up to date at least once since it started.
// Before that its state may be old or empty.
func (c *Client) CaughtUp() bool {
	select {
	case <-c.synced:
		return true
	default:
		return false
	}
}
