package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"ecs/control/await"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// Writer changes the replicated state; see peer.Client.
type Writer interface {
	Snapshot() *state.Snapshot
	Change(ctx context.Context, c state.Command, what string) error
	Propose(ctx context.Context, c state.Command, what string) (state.Outcome, error)
}

// KeysConfig configures Keys.
type KeysConfig struct {
	State Writer
	// OneVersion reports whether all control nodes are known to run this node's release.
	OneVersion func() bool
	// A cluster without keys gets Given as its first admin key, or else a random one that is
	// stored in First. If both are nil, this node creates no key.
	Given *access.Key
	First FirstKey
	Log   *slog.Logger
	Audit *telemetry.Audit // may be nil
}

// Keys creates, changes and revokes the API keys in the replicated state.
type Keys struct{ cfg KeysConfig }

// NewKeys returns a Keys.
func NewKeys(cfg KeysConfig) *Keys { return &Keys{cfg: cfg} }

// PutKey creates an API key with a random secret.
func (k *Keys) PutKey(ctx context.Context, key access.Key, secret string) (err error) {
	if key.Role == access.Backup && k.cfg.State.Snapshot().LogVersion() < 4 {
		return state.ErrLogVersionPending("a key with the role backup")
	}
	if logVersion := k.cfg.State.Snapshot().LogVersion(); logVersion < 5 && key.Team != "" {
		return state.ErrLogVersionPending("a team")
	} else if logVersion < 5 && !key.Ceilings.None() {
		return state.ErrLogVersionPending("a ceiling or weight of a key")
	}
	if key.Hash, err = k.hashSecret(secret); err != nil {
		return fmt.Errorf("hash a key's secret: %w", err)
	}
	return k.cfg.State.Change(ctx, state.PutKey{Key: key}, "create a key")
}

// hashSecret returns a hash that every control node can check. Other versions may support
// only bcrypt.
func (k *Keys) hashSecret(secret string) (string, error) {
	if k.cfg.State.Snapshot().LogVersion() < 3 || !k.cfg.OneVersion() {
		return HashForFirstRelease(secret)
	}
	return HashSecret(secret), nil
}

// UpdateKey changes fields of an API key.
func (k *Keys) UpdateKey(ctx context.Context, key access.Key, fields []string) error {
	if k.cfg.State.Snapshot().LogVersion() < 5 {
		return state.ErrLogVersionPending("a change of a key's limits and ceilings")
	}
	return k.cfg.State.Change(ctx, state.UpdateKey{Key: key, Fields: fields}, "change key "+key.ID)
}

// RevokeKey revokes an API key.
func (k *Keys) RevokeKey(ctx context.Context, id, by string) error {
	return k.cfg.State.Change(ctx, state.RevokeKey{ID: id, By: by}, "revoke key "+id)
}

// FirstKey stores the first admin key of a cluster for its operator.
type FirstKey interface {
	// Draw creates and stores a key and its secret. It returns the same ones until Drop,
	// so that a node that restarts in between does not create a second key.
	Draw() (key, secret string, err error)
	// Kept returns the stored key, or "" if there is none or the operator has removed it.
	Kept() (key string, err error)
	// Tell logs where key and secret are stored, once the key is valid.
	Tell()
	// Drop deletes them.
	Drop() error
}

// firstKeyAgain is the time between attempts to create the first admin key.
const firstKeyAgain = 5 * time.Second

// CreateFirst creates the first admin key while this node leads, if there never was a key.
// Without it nobody could create others.
func (k *Keys) CreateFirst(ctx context.Context) error {
	if !k.CreatesFirst() {
		return nil
	}
	for k.cfg.State.Snapshot().KeyCount() == 0 {
		keys := k.cfg.State.Snapshot().WatchKeys()
		err := k.makeFirstKey(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() == nil {
			k.cfg.Log.Error("can't create the first admin key yet; retrying", "err", err)
		}
		if err := await.Either(ctx, firstKeyAgain, keys, nil); err != nil {
			return err
		}
	}
	return nil
}

// CreatesFirst reports whether this node creates an admin key in a cluster without keys.
func (k *Keys) CreatesFirst() bool { return k.cfg.First != nil || k.cfg.Given != nil }

// drawFirstKey returns the first admin key with the hash of its secret.
func (k *Keys) drawFirstKey() (key access.Key, err error) {
	key = access.Key{Name: "first", Role: access.Admin}
	if given := k.cfg.Given; given != nil {
		key.ID, key.Hash = given.ID, given.Hash
		return key, nil
	}
	var secret string
	if key.ID, secret, err = k.cfg.First.Draw(); err != nil {
		return key, fmt.Errorf("store the first admin key: %w", err)
	}
	if key.Hash, err = k.hashSecret(secret); err != nil {
		return key, fmt.Errorf("hash the first admin key's secret: %w", err)
	}
	return key, nil
}

func (k *Keys) makeFirstKey(ctx context.Context) error {
	made, err := k.drawFirstKey()
	if err != nil {
		return err
	}
	out, err := k.cfg.State.Propose(ctx, state.PutKey{Key: made, First: true}, "create the first admin key")
	if err != nil {
		return err
	}
	if out.Err == nil {
		k.cfg.Audit.Note(ctx, "first admin key made", slog.String("key", made.ID))
	} else if !errors.Is(out.Err, &task.Error{Code: task.CodeStale}) && !errors.Is(out.Err, &task.Error{Code: task.CodeKeyConflict}) {
		return out.Err
	}
	return k.SettleFirst()
}

// SettleFirst handles a first admin key that an earlier process may have stored: it
// logs where the key is if the key is valid, and otherwise deletes it, because another
// node created the first key or the key was revoked.
func (k *Keys) SettleFirst() error {
	if k.cfg.First == nil {
		return nil
	}
	key, err := k.cfg.First.Kept()
	if err != nil || key == "" {
		return err
	}
	sn := k.cfg.State.Snapshot()
	switch stored := sn.Key(key); {
	case sn.KeyCount() == 0: // the key is not created yet
		return nil
	case stored != nil && stored.Counts():
		k.cfg.First.Tell()
		return nil
	}
	k.cfg.Log.Info("deleting a stored first admin key that is not valid", "key", key)
	return k.cfg.First.Drop()
}
