package control

import (
	"context"
	"errors"
	"fmt"

	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

// Gossip keys are encrypted with the seal key before they enter the log. The log
// distributes a new key to every control node, also after a change of leader, but log,
// snapshots and archives are useless without the seal key. Nodes receive the keys
// decrypted, over mutual TLS.

// sealContext binds an encrypted gossip key to its ID, so that keys can't be swapped.
func sealContext(id string) []byte { return []byte("gossip key " + id) }

func sealGossipKey(box *seal.Box, key []byte) (state.GossipKey, error) {
	id := gossip.KeyID(key)
	sealed, err := box.Seal(key, sealContext(id))
	if err != nil {
		return state.GossipKey{}, fmt.Errorf("encrypt gossip key %s: %w", id, err)
	}
	return state.GossipKey{ID: id, Sealed: sealed}, nil
}

// openRing decrypts the keys of a ring.
func openRing(box *seal.Box, g *state.GossipKeys) ([][]byte, error) {
	keys := make([][]byte, len(g.Ring))
	for i, k := range g.Ring {
		var err error
		if keys[i], err = box.Open(k.Sealed, sealContext(k.ID)); err != nil {
			return nil, fmt.Errorf("decrypt gossip key %s with this node's seal key: %w", k.ID, err)
		}
	}
	return keys, nil
}

// gossipKeys distributes the gossip key ring to nodes.
type gossipKeys struct {
	rpc.UnimplementedGossipKeysServer
	s *Server
}

// Ring implements rpc.GossipKeysServer. With its request a node also confirms the ring
// that it has. The leader needs these confirmations for the next step of a rotation.
func (k *gossipKeys) Ring(ctx context.Context, held *ecsv1.GossipHeld) (*ecsv1.GossipRing, error) {
	peer, err := k.s.cfg.Peer(ctx)
	if err != nil {
		return nil, err
	}
	if id, _ := k.s.replica.Leader(); id == "" {
		// This node's state may be outdated.
		return &ecsv1.GossipRing{Refusal: wire.FromError(errNoLeader)}, nil
	}
	switch refusal, err := asRefusal(k.s.confirmRing(ctx, peer.ID, held.GetVersion())); {
	case err != nil:
		return nil, err
	case refusal != nil:
		return &ecsv1.GossipRing{Refusal: wire.FromError(refusal)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.RingHold)
	defer cancel()
	for {
		sn := k.s.store.Snapshot()
		if g := sn.GossipKeys(); g != nil && g.Version > held.GetVersion() {
			keys, err := openRing(k.s.cfg.Seal, g)
			if err != nil {
				k.s.cfg.Log.ErrorContext(ctx, "can't send gossip keys", "to", peer.ID, "err", err)
				return nil, err
			}
			return &ecsv1.GossipRing{Version: g.Version, Keys: keys}, nil
		}
		select {
		case <-sn.WatchGossipKeys():
		case <-ctx.Done():
			return &ecsv1.GossipRing{Version: held.GetVersion()}, nil
		}
	}
}

// confirmRing records which version of the ring a node has. Versions that the replicated
// state does not have, for example after a recovery, are ignored.
func (s *Server) confirmRing(ctx context.Context, node string, version uint64) error {
	if version == 0 || s.store.Snapshot().GossipVersion(node) >= version {
		return nil
	}
	err := s.change(ctx, state.ConfirmGossipKey{Node: node, Version: version}, "confirm gossip keys")
	if errors.Is(err, &task.Error{Code: task.CodeStale}) {
		return nil
	}
	return err
}
