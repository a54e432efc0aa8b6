package control

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"time"

	"ecs/control/api"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/pki/seal"
	"ecs/internal/task"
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
)

// RotateGossipKey begins a rotation to a new random key.
func (s *Server) RotateGossipKey(ctx context.Context, by string) error {
	if err := s.Sync(ctx); err != nil {
		return err
	}
	fresh, err := seal.NewKey()
	if err != nil {
		return err
	}
	rotate := state.RotateGossipKey{By: by}
	if g := s.store.Snapshot().GossipKeys(); g != nil {
		rotate.Version = g.Version
	}
	if rotate.Old, err = sealGossipKey(s.cfg.Seal, s.cfg.Gossip.Keys.Ring().Keys[0]); err != nil {
		return err
	}
	if rotate.New, err = sealGossipKey(s.cfg.Seal, fresh); err != nil {
		return err
	}
	return s.change(ctx, rotate, "rotate the gossip key")
}

// continueRotation advances a rotation step by step while this node leads, including one
// that began under an earlier leader.
func (s *Server) continueRotation(ctx context.Context) error {
	missing := make(map[string]time.Time) // since when a node is absent
	for {
		sn := s.store.Snapshot()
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
		waiting, skipped := s.splitAbsent(s.unconfirmed(sn, g), missing, time.Now())
		if len(waiting) == 0 {
			if err := s.advance(ctx, g, skipped); err != nil {
				return err
			}
		}
		if err := s.pause(ctx, holdersInterval, stepped, confirmed); err != nil {
			return err
		}
	}
}

func (s *Server) advance(ctx context.Context, g *state.GossipKeys, skipped []string) error {
	over := state.AdvanceGossipKey{Version: g.Version, Step: g.Step, Skipped: skipped}
	out, err := s.replica.Propose(ctx, over)
	if err != nil {
		return fmt.Errorf("end step %s of the gossip key rotation: %w", g.Step, err)
	}
	if out.Err != nil {
		s.cfg.Log.Debug("the gossip key rotation did not advance", "step", g.Step, "err", out.Err)
		return nil // the state has changed in the meantime; the caller checks again
	}
	s.cfg.Log.Info("finished a step of the gossip key rotation", "step", g.Step, "key", g.Next().ID, "skipped", skipped)
	s.cfg.Audit.Note(ctx, "gossip_key", slog.String("step_over", g.Step), slog.String("key", g.Next().ID), slog.Any("skipped", skipped))
	return nil
}

// unconfirmed returns the nodes that have not confirmed the newest ring: control nodes in
// Raft's configuration and registered agents. Nodes that are only in gossip are ignored,
// because the rotation may be meant to exclude exactly them.
func (s *Server) unconfirmed(sn *state.Snapshot, g *state.GossipKeys) []api.Holder {
	shown := make(map[string]gossip.Member)
	for _, m := range s.members.Snapshot() {
		shown[m.ID] = m
	}
	var all []api.Holder
	for _, v := range s.replica.Voters() {
		if sn.GossipVersion(v.ID) < g.Version {
			all = append(all, api.Holder{ID: v.ID, Name: shown[v.ID].Name, Role: roleControl, Gone: !s.reached(v.ID, shown)})
		}
	}
	for n := range sn.Nodes() {
		if n.Status != task.Left && sn.GossipVersion(string(n.ID)) < g.Version {
			all = append(all, api.Holder{ID: string(n.ID), Name: n.Name, Role: roleAgent, Gone: n.Status == task.Lost})
		}
	}
	return all
}

// reached reports whether a control node is present: according to Raft on the leader, and
// according to gossip on other nodes.
func (s *Server) reached(id string, shown map[string]gossip.Member) bool {
	if _, leading, _ := s.replica.Leadership(); leading {
		return s.isAlive(id)
	}
	_, ok := shown[id]
	return ok || id == s.cfg.ID
}

// splitAbsent separates the nodes to wait for from those that have been absent for long
// enough to be skipped.
func (s *Server) splitAbsent(behind []api.Holder, missing map[string]time.Time, now time.Time) (waiting []api.Holder, skipped []string) {
	shown, still := make(map[string]bool), make(map[string]bool)
	for _, m := range s.members.Snapshot() {
		shown[m.ID] = true
	}
	for _, h := range behind {
		still[h.ID] = true
		since, known := missing[h.ID]
		switch limit := skipAfter; {
		case !h.Gone:
			delete(missing, h.ID)
			waiting = append(waiting, h)
		case !known:
			missing[h.ID] = now
			waiting = append(waiting, h)
		default:
			if shown[h.ID] {
				limit = skipSeenAfter
			}
			if now.Sub(since) < limit {
				waiting = append(waiting, h)
			} else {
				skipped = append(skipped, h.ID)
			}
		}
	}
	maps.DeleteFunc(missing, func(id string, _ time.Time) bool { return !still[id] })
	return waiting, skipped
}

// rotation describes the state of the gossip keys and of a rotation, as this node knows
// it.
func (s *Server) rotation() api.Rotation {
	sn := s.store.Snapshot()
	g := sn.GossipKeys()
	if g == nil {
		return api.Rotation{KeyID: gossip.KeyID(s.cfg.Gossip.Keys.Ring().Keys[0])}
	}
	return api.Rotation{Version: g.Version, KeyID: g.Ring[0].ID, NextID: g.Next().ID, Step: g.Step, StartedAt: g.StartedAt,
		EndedAt: g.EndedAt, StartedBy: g.StartedBy, Waiting: s.unconfirmed(sn, g), Skipped: g.Skipped}
}
