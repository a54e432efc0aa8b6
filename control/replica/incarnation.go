package replica

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"

	"ecs/control/state"
)

// incarnationKey is the key under which the stable store has the incarnation's ID. The node
// needs the ID to talk to its peers, and can apply its log only after it has heard from a leader.
var incarnationKey = []byte("Lineage")

// incarnation returns the stored ID, or that of the state if none is stored.
func (g *gate) incarnation() state.IncarnationID {
	if id := g.stored.Load(); id != nil {
		return *id
	}
	return g.store.Snapshot().IncarnationID()
}

// storeIncarnation stores a changed ID. It closes the connections that this node has dialed,
// because their peers learned the previous ID from the preface.
func (g *gate) storeIncarnation(id state.IncarnationID) error {
	if old := g.stored.Load(); id.Cluster == "" || old != nil && *old == id {
		return nil
	}
	if err := g.stable.Set(incarnationKey, appendNames(nil, id)); err != nil {
		return fmt.Errorf("store the cluster's identity: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.stored.Store(&id)
	for c := range g.dialed {
		_ = c.Conn.Close() // Raft will dial again
	}
	g.dialed = nil
	return nil
}

// loadIncarnation reads the ID from stable, and makes storeIncarnation write there.
func (g *gate) loadIncarnation(stable raft.StableStore) error {
	g.stable = stable
	data, err := stable.Get(incarnationKey)
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	if len(data) == 0 {
		return nil
	}
	id, err := readNames(bytes.NewReader(data))
	if err != nil {
		return fmt.Errorf("read the cluster's identity: %w", err)
	}
	g.stored.Store(&id)
	return nil
}
