package auth

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/task"
	"ecs/internal/wait"
)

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
		if err := wait.Either(ctx, firstKeyAgain, keys, nil); err != nil {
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
		if k.cfg.Audit != nil {
			k.cfg.Audit.Note(ctx, "first admin key made", slog.String("key", made.ID))
		}
	} else if !errors.Is(out.Err, &task.Error{Code: task.CodeStale}) && !errors.Is(out.Err, &task.Error{Code: task.CodeKeyConflict}) {
		return out.Err
	}
	return k.SettleFirst()
}

// SettleFirst handles a first admin key that an earlier process may have stored: it
// logs where the key is if the key is valid, and otherwise deletes it, because another
// node created the first key or the key was revoked or rotated.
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
	case stored != nil && stored.Counts() && stored.RotatedAt.IsZero():
		k.cfg.First.Tell()
		return nil
	}
	k.cfg.Log.Info("deleting a stored first admin key that is not valid", "key", key)
	return k.cfg.First.Drop()
}

// FirstKeyFile keeps the first admin key in a file instead of the log, because many people
// can read a log.
type FirstKeyFile struct {
	Path string
	Log  *slog.Logger
}

// Draw implements FirstKey.
func (f *FirstKeyFile) Draw() (key, secret string, err error) {
	if key, secret, err = f.read(); err != nil || key != "" {
		return key, secret, err
	}
	drawn := clusterfiles.NewCredentials()
	return drawn.Key, drawn.Secret, clusterfiles.WriteSecret(f.Path, drawn.String()+"\n")
}

// Kept implements FirstKey.
func (f *FirstKeyFile) Kept() (key string, err error) {
	key, _, err = f.read()
	return key, err
}

// read returns the key in the file, or "" if there is no file.
func (f *FirstKeyFile) read() (key, secret string, err error) {
	text, err := os.ReadFile(f.Path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	key, secret, ok := strings.Cut(strings.TrimSpace(string(text)), ":")
	if !ok || key == "" || secret == "" {
		return "", "", fmt.Errorf("%s does not contain key:secret; remove it, and a new key will be created", f.Path)
	}
	return key, secret, nil
}

// Tell implements FirstKey.
func (f *FirstKeyFile) Tell() {
	f.Log.Warn("first admin key made: this file contains it as key:secret; store it elsewhere and remove the file", "path", f.Path)
}

// Drop implements FirstKey.
func (f *FirstKeyFile) Drop() error {
	if err := os.Remove(f.Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // the operator has already removed it
}
