package control

import (
	"context"
	"fmt"
	"slices"

	"ecs/control/api"
	"ecs/control/auth"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/access"
)

// PutKey creates an API key with a random secret.
func (s *Server) PutKey(ctx context.Context, k access.Key, secret string) (err error) {
	if k.Role == access.Backup && s.store.Snapshot().LogVersion() < 4 {
		return state.ErrLogVersionPending("a key with the role backup")
	}
	if logVersion := s.store.Snapshot().LogVersion(); logVersion < 5 && k.Team != "" {
		return state.ErrLogVersionPending("a team")
	} else if logVersion < 5 && !k.Ceilings.None() {
		return state.ErrLogVersionPending("a ceiling or weight of a key")
	}
	if k.Hash, err = s.hashSecret(secret); err != nil {
		return fmt.Errorf("hash a key's secret: %w", err)
	}
	return s.change(ctx, state.PutKey{Key: k}, "create a key")
}

// hashSecret returns a hash that every control node can check. Other versions may support
// only bcrypt.
func (s *Server) hashSecret(secret string) (string, error) {
	if s.store.Snapshot().LogVersion() < 3 || !s.oneVersion() {
		return auth.HashForFirstRelease(secret)
	}
	return auth.HashSecret(secret), nil
}

// oneVersion reports whether gossip shows all control nodes, and with this node's version.
// One that is missing may come back with an older version.
func (s *Server) oneVersion() bool {
	there := make(map[string]bool)
	for _, m := range s.members.Snapshot() {
		if m.Role == roleControl && m.Version != s.cfg.Version {
			return false
		}
		there[m.ID] = true
	}
	return !slices.ContainsFunc(s.replica.Voters(), func(v replica.Voter) bool { return !there[v.ID] })
}

// UpdateKey changes fields of an API key.
func (s *Server) UpdateKey(ctx context.Context, k access.Key, fields []string) error {
	if s.store.Snapshot().LogVersion() < 5 {
		return state.ErrLogVersionPending("a change of a key's limits and ceilings")
	}
	return s.change(ctx, state.UpdateKey{Key: k, Fields: fields}, "change key "+k.ID)
}

// RevokeKey revokes an API key.
func (s *Server) RevokeKey(ctx context.Context, id, by string) error {
	return s.change(ctx, state.RevokeKey{ID: id, By: by}, "revoke key "+id)
}

// change commits a command and waits until this node has applied it. If the command is
// refused, the error is a *task.Error.
func (s *Server) change(ctx context.Context, c state.Command, what string) error {
	d, err := s.settle(ctx, c)
	if err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	if d.Err != nil {
		return d.Err
	}
	return s.applied(ctx, d)
}

// authenticator returns the authenticator for the replicated keys and those of the
// htpasswd file.
func (s *Server) authenticator() api.Authenticator {
	if s.cfg.Auth != nil {
		return s.cfg.Auth
	}
	return s.keyring
}
