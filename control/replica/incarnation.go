package replica

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"ecs/control/state"
)

// incarnationKey is the stable store's key for the lineage. The lineage must be known before
// the log is applied, and that needs a leader.
var incarnationKey = []byte("Lineage")

// IncarnationID returns which cluster's history this node has: that of the applied state, also
// from before a restart, or that which the leader gave when it admitted the node.
func (n *Node) IncarnationID() state.IncarnationID {
	if l := n.incarnation.Load(); l != nil {
		return *l
	}
	return n.cfg.Store.Snapshot().IncarnationID()
}

// storeIncarnation stores the lineage. It closes connections that peers know under the
// previous one.
func (n *Node) storeIncarnation(l state.IncarnationID, stable raft.StableStore, gate *gate) error {
	if l.Cluster == "" || l == n.IncarnationID() && n.incarnation.Load() != nil {
		return nil
	}
	if err := stable.Set(incarnationKey, appendNames(nil, l)); err != nil {
		return fmt.Errorf("store the cluster's identity: %w", err)
	}
	gate.redial(func() { n.incarnation.Store(&l) })
	return nil
}

// loadIncarnation reads what storeIncarnation stored.
func (n *Node) loadIncarnation(stable raft.StableStore) error {
	data, err := stable.Get(incarnationKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	if len(data) == 0 {
		return nil
	}
	l, err := readNames(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	n.incarnation.Store(&l)
	return nil
}
