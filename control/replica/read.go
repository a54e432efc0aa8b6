package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// Barrier returns when everything that was committed before the call is applied on this
// node. It fails with ErrNotLeader if this node does not lead, or stops leading in the
// meantime.
func (n *Node) Barrier(ctx context.Context) error {
	err := n.raft.call(ctx, func(up *running) error {
		term, leading := up.leadership()
		if !leading {
			return ErrNotLeader
		}
		if err := up.raft.Barrier(enqueueWithin).Error(); err != nil {
			return notLeader(err)
		}
		if up.leads(term) {
			up.established.Store(term)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("barrier: %w", err)
	}
	return nil
}

// Mark commits an entry without commands, and returns its index once this node has applied it.
// Every node passes its state at that index to Config.Marked. Earlier releases apply the entry too.
func (n *Node) Mark(ctx context.Context) (uint64, error) {
	var index atomic.Uint64
	err := n.raft.call(ctx, func(up *running) error {
		future := up.raft.Apply(nil, enqueueWithin)
		if _, err := awaitEntry(future); err != nil {
			return err
		}
		index.Store(future.Index())
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("mark the log: %w", err)
	}
	return index.Load(), nil
}

// Verify checks that this node led at some moment during the call: a majority confirmed
// it in answers to requests that were sent after the call began. Raft's own check also
// accepts answers to earlier requests. A process that was paused finds such answers when
// it continues, although another node may lead by then.
func (n *Node) Verify(ctx context.Context) error {
	return n.raft.verify(ctx, true)
}

// VerifyAtNextBeat is Verify without extra requests: it waits for the answers to the next
// regular heartbeats.
func (n *Node) VerifyAtNextBeat(ctx context.Context) error {
	return n.raft.verify(ctx, false)
}

func (a *raftAccess) verify(ctx context.Context, sendNow bool) error {
	err := a.call(ctx, func(up *running) error {
		begun := up.transport.requests.Load()
		term, leading := up.leadership()
		if !leading {
			return ErrNotLeader
		}
		if sendNow {
			defer up.transport.sendNow()()
		}
		for ctx.Err() == nil {
			// Raft's check sends a heartbeat to every follower now.
			if err := up.raft.VerifyLeader().Error(); err != nil {
				return notLeader(err)
			}
			if up.transport.confirmed(up.servers(), up.self, term, begun) {
				return nil
			}
			if !up.leads(term) {
				return ErrNotLeader
			}
		}
		return ctx.Err()
	})
	if err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	return nil
}

// ReadIndex returns an index such that a state at that index or later contains everything
// that any node acknowledged before the call. It fails with ErrNotLeader on nodes that do
// not lead.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	up := n.raft.up.Load()
	if up == nil {
		return 0, ErrNotLeader
	}
	// A new leader has all committed entries in its log, but may not have applied them
	// yet.
	if term, leading := up.leadership(); !leading {
		return 0, ErrNotLeader
	} else if up.established.Load() != term {
		if err := n.Barrier(ctx); err != nil {
			return 0, fmt.Errorf("read index: %w", err)
		}
	}
	// This node applies each entry of its own term before it acknowledges it. The index must be read
	// before Verify: otherwise another leader could acknowledge something in between.
	index := n.cfg.Store.Snapshot().Index()
	if err := n.Verify(ctx); err != nil {
		return 0, fmt.Errorf("read index: %w", err)
	}
	return index, nil
}

// WaitApplied returns when this node's state includes index, which must be an index that
// Outcome.Index or ReadIndex returned.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	for {
		changed := n.applied.wait()
		now := n.cfg.Store.Snapshot().Index()
		if now >= index {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for index %d, at %d: %w", index, now, ctx.Err())
		case <-n.stopped:
			return fmt.Errorf("wait for index %d, at %d: this node has stopped", index, now)
		}
	}
}

// notLeader converts Raft's errors about lost or missing leadership to ErrNotLeader.
func notLeader(err error) error {
	for _, target := range []error{raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrEnqueueTimeout,
		raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown} {
		if errors.Is(err, target) {
			return fmt.Errorf("%w: %w", ErrNotLeader, err)
		}
	}
	return err
}
