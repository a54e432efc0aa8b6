package replica

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// provisionalKey is the key under which the stable store has the first index of an incarnation
// that is still provisional. With a mere flag, an interrupted recovery would mark the old state.
var provisionalKey = []byte("Provisional")

// Provisional reports whether this node was recovered or restored, and Confirm has not been called
// since, in this process or an earlier one. The result is valid only after Ready.
func (n *Node) Provisional() bool { return n.provisional.Load() }

// Confirm records that the incarnation which this node began has replaced the earlier one.
func (n *Node) Confirm() error {
	if !n.Provisional() {
		return nil
	}
	if err := n.gate.stable.SetUint64(provisionalKey, 0); err != nil {
		return fmt.Errorf("store that the recovery is complete: %w", err)
	}
	n.provisional.Store(false)
	return nil
}

// loadProvisional must be called after Raft has restored the newest snapshot.
func (n *Node) loadProvisional(stable raft.StableStore) error {
	index, err := stable.GetUint64(provisionalKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read whether the last recovery is complete: %w", err)
	}
	n.provisional.Store(index != 0 && index == n.cfg.Store.Snapshot().RecoveredAt())
	return nil
}
