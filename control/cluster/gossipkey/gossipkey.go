// Package gossipkey rotates the key that encrypts gossip.
//
// Gossip keys are encrypted with the seal key before they enter the log. The log distributes a
// new key to every control node, also after a change of leader, but log, snapshots and archives
// are useless without the seal key. Nodes receive the keys decrypted, over mutual TLS.
package gossipkey

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"ecs/control/peer"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
	"ecs/internal/wait"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/proto/ecs/v1/rpc"
)

const (
	// A rotation waits for every present node. An agent whose lease has expired, or a
	// control node that Raft does not reach, is skipped after skipAfter if gossip does
	// not show it either. If gossip shows it, it is skipped only after skipSeenAfter,
	// because anyone with the old key can publish anything in gossip.
	skipAfter     = 15 * time.Second
	skipSeenAfter = time.Minute
	// holdersInterval is how often absent nodes are checked.
	holdersInterval = time.Second
	// gatherFor is the shortest time between two checks. Each check reads all nodes, so checking after every confirmation would take time
	// quadratic in the number of nodes.
	gatherFor = 100 * time.Millisecond
)

// Config configures a Rotator. Only Audit may be nil.
type Config struct {
	Raft      *replica.Node
	Peers     *peer.Client
	Directory *peer.Directory
	Gossip    *gossip.Members
	Keys      *gossip.Keyring // this node's gossip keys
	Seal      *seal.Box
	// Peer returns the identity in the certificate of a call's client.
	Peer  func(context.Context) (pki.Identity, error)
	Log   *slog.Logger
	Audit *telemetry.Audit
}

// Rotator replaces the gossip key. It implements the gRPC service GossipKeys, from which nodes
// get the new key.
type Rotator struct {
	rpc.UnimplementedGossipKeysServer
	cfg Config
}

// New returns a Rotator.
func New(cfg Config) *Rotator { return &Rotator{cfg: cfg} }

// Rotate begins a rotation to a new random key.
func (r *Rotator) Rotate(ctx context.Context, by string) error {
	if err := r.cfg.Peers.Sync(ctx); err != nil {
		return err
	}
	fresh, err := seal.NewKey()
	if err != nil {
		return err
	}
	rotate := state.RotateGossipKey{By: by}
	if g := r.cfg.Peers.Snapshot().GossipKeys(); g != nil {
		rotate.Version = g.Version
	}
	if rotate.Old, err = sealGossipKey(r.cfg.Seal, r.cfg.Keys.Ring().Keys[0]); err != nil {
		return err
	}
	if rotate.New, err = sealGossipKey(r.cfg.Seal, fresh); err != nil {
		return err
	}
	return r.cfg.Peers.Change(ctx, rotate, "rotate the gossip key")
}

// Lead advances a rotation step by step while this node leads, including one
// that began under an earlier leader.
func (r *Rotator) Lead(ctx context.Context) error {
	missing := make(map[string]time.Time) // since when a node is absent
	for {
		sn := r.cfg.Peers.Snapshot()
		stepped, confirmed := sn.WatchGossipKeys(), sn.WatchGossipHolders()
		g := sn.GossipKeys()
		if g == nil || g.Step == "" {
			clear(missing)
			select {
			case <-stepped:
				continue
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if skipped, ok := r.overdue(r.unconfirmed(sn, g), missing, time.Now()); ok {
			if err := r.advance(ctx, g, skipped); err != nil {
				return err
			}
		}
		if err := wait.Either(ctx, holdersInterval, stepped, confirmed); err != nil {
			return err
		}
		if err := wait.Sleep(ctx, gatherFor); err != nil {
			return err
		}
	}
}

func (r *Rotator) advance(ctx context.Context, g *state.GossipKeys, skipped []string) error {
	over := state.AdvanceGossipKey{Version: g.Version, Step: g.Step, Skipped: skipped}
	out, err := r.cfg.Raft.Propose(ctx, over)
	if err != nil {
		return fmt.Errorf("end step %s of the gossip key rotation: %w", g.Step, err)
	}
	if out.Err != nil {
		r.cfg.Log.Debug("the gossip key rotation did not advance", "step", g.Step, "err", out.Err)
		return nil // the state has changed in the meantime; the caller checks again
	}
	r.cfg.Log.Info("finished a step of the gossip key rotation", "step", g.Step, "key", g.Next().ID, "skipped", skipped)
	r.cfg.Audit.Note(ctx, "gossip_key", slog.String("step_over", g.Step), slog.String("key", g.Next().ID), slog.Any("skipped", skipped))
	return nil
}

// unconfirmed returns the nodes that have not confirmed the newest ring: control nodes in
// Raft's configuration and registered agents. Nodes that are only in gossip are ignored,
// because the rotation may be meant to exclude exactly them.
func (r *Rotator) unconfirmed(sn *state.Snapshot, g *state.GossipKeys) []api.KeyHolder {
	shown := byID(r.cfg.Gossip.Controls())
	var all []api.KeyHolder
	for _, v := range r.cfg.Raft.Voters() {
		if sn.GossipVersion(v.ID) < g.Version {
			m, present := shown[v.ID] // gossip always shows this node itself
			if r.cfg.Peers.Leads() {
				present = r.cfg.Directory.Alive(v.ID) // Raft's contact is more reliable than gossip
			}
			all = append(all, api.KeyHolder{ID: v.ID, Name: m.Name, Role: string(pki.RoleControl), Gone: !present})
		}
	}
	for n := range sn.Nodes() {
		if n.Status != task.Left && sn.GossipVersion(string(n.ID)) < g.Version {
			all = append(all, api.KeyHolder{ID: string(n.ID), Name: n.Name, Role: string(pki.RoleAgent), Gone: n.Status == task.Lost})
		}
	}
	return all
}

// Status describes the state of the gossip keys and of a rotation, as this node knows
// it.
func (r *Rotator) Status() api.GossipKey {
	sn := r.cfg.Peers.Snapshot()
	g := sn.GossipKeys()
	if g == nil {
		return api.GossipKey{ID: gossip.KeyID(r.cfg.Keys.Ring().Keys[0])}
	}
	return api.GossipKey{Version: g.Version, ID: g.Ring[0].ID, Next: g.Next().ID, Step: g.Step, StartedAt: g.StartedAt,
		EndedAt: g.EndedAt, StartedBy: g.StartedBy, Waiting: r.unconfirmed(sn, g), Skipped: g.Skipped}
}

// overdue returns the nodes to skip, once every node that has not confirmed the keys has been absent for long enough. Until then ok is
// false. It updates the map missing, which records since when each node has been absent.
func (r *Rotator) overdue(behind []api.KeyHolder, missing map[string]time.Time, now time.Time) (skipped []string, ok bool) {
	shown, gone := byID(r.cfg.Gossip.Snapshot()), make(map[string]bool)
	for _, h := range behind {
		if !h.Gone {
			continue
		}
		gone[h.ID] = true
		if _, known := missing[h.ID]; !known {
			missing[h.ID] = now
		}
		after := skipAfter
		if _, seen := shown[h.ID]; seen {
			after = skipSeenAfter
		}
		if now.Sub(missing[h.ID]) >= after {
			skipped = append(skipped, h.ID)
		}
	}
	maps.DeleteFunc(missing, func(id string, _ time.Time) bool { return !gone[id] })
	return skipped, len(skipped) == len(behind)
}

func byID(members []gossip.Member) map[string]gossip.Member {
	shown := make(map[string]gossip.Member)
	for _, m := range members {
		shown[m.ID] = m
	}
	return shown
}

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

// Ring implements rpc.GossipKeysServer. With its request a node also confirms the ring
// that it has. The leader needs these confirmations for the next step of a rotation.
func (r *Rotator) Ring(ctx context.Context, held *ecsv1.GossipHeld) (*ecsv1.GossipRing, error) {
	caller, err := r.cfg.Peer(ctx)
	if err != nil {
		return nil, err
	}
	if id, _ := r.cfg.Raft.Leader(); id == "" || !r.cfg.Peers.CaughtUp() {
		// This node's state may be outdated, and so may lack the caller's revocation.
		return &ecsv1.GossipRing{Refusal: wire.FromError(peer.ErrNoLeader)}, nil
	}
	switch refusal, err := peer.Refusal(r.confirmRing(ctx, caller.ID, held.GetVersion())); {
	case err != nil:
		return nil, err
	case refusal != nil:
		return &ecsv1.GossipRing{Refusal: refusal}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.RingHold)
	defer cancel()
	for {
		sn := r.cfg.Peers.Snapshot()
		if g := sn.GossipKeys(); g != nil && g.Version > held.GetVersion() {
			keys, err := openRing(r.cfg.Seal, g)
			if err != nil {
				r.cfg.Log.ErrorContext(ctx, "can't send gossip keys", "to", caller.ID, "err", err)
				return nil, err
			}
			return &ecsv1.GossipRing{Version: g.Version, Keys: keys}, nil
		}
		if wait.Signal(ctx, sn.WatchGossipKeys()) != nil {
			return &ecsv1.GossipRing{Version: held.GetVersion()}, nil
		}
	}
}

// confirmRing records which version of the ring a node has. Versions that the replicated
// state does not have, for example after a recovery, are ignored.
func (r *Rotator) confirmRing(ctx context.Context, node string, version uint64) error {
	if version == 0 || r.cfg.Peers.Snapshot().GossipVersion(node) >= version {
		return nil
	}
	err := r.cfg.Peers.Change(ctx, state.ConfirmGossipKey{Node: node, Version: version}, "confirm gossip keys")
	if errors.Is(err, &task.Error{Code: task.CodeStale}) {
		return nil
	}
	return err
}
