package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/internal/pki/clusterfiles"
)

// firstKeyFile, in the data directory, holds the cluster's first admin key until
// its operator has taken it.
const firstKeyFile = clusterfiles.FirstKey

// checkFirstAdmin reads --first-admin-key.
func (o *options) checkFirstAdmin() error {
	if o.firstAdmin == "" {
		return nil
	}
	key, hash, _ := strings.Cut(o.firstAdmin, ":")
	if key == "" || strings.ContainsFunc(key, func(c rune) bool { return c <= ' ' || c > '~' }) {
		return errors.New("--first-admin-key: want KEY:HASH")
	}
	if err := auth.CheckStoredHash(hash); err != nil {
		return fmt.Errorf("--first-admin-key: %w", err)
	}
	o.givenKey = &access.Key{ID: key, Hash: hash}
	return nil
}

// firstKey keeps the first admin key in a file instead of the log, because many people
// can read a log.
type firstKey struct {
	path string
	log  *slog.Logger
}

// Draw implements auth.FirstKey.
func (f *firstKey) Draw() (key, secret string, err error) {
	if key, secret, err = f.read(); err != nil || key != "" {
		return key, secret, err
	}
	drawn := clusterfiles.NewCredentials()
	return drawn.Key, drawn.Secret, clusterfiles.WriteSecret(f.path, drawn.String()+"\n")
}

// Kept implements auth.FirstKey.
func (f *firstKey) Kept() (key string, err error) {
	key, _, err = f.read()
	return key, err
}

// read returns the key in the file; empty: there is no file.
func (f *firstKey) read() (key, secret string, err error) {
	text, err := os.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", "", nil
	}
	if err != nil {
		return "", "", err
	}
	key, secret, ok := strings.Cut(strings.TrimSpace(string(text)), ":")
	if !ok || key == "" || secret == "" {
		return "", "", fmt.Errorf("%s does not contain key:secret; remove it, and a new key will be created", f.path)
	}
	return key, secret, nil
}

// Tell implements auth.FirstKey.
func (f *firstKey) Tell() {
	f.log.Warn("first admin key made: this file contains it as key:secret; store it elsewhere and remove the file", "path", f.path)
}

// Drop implements auth.FirstKey.
func (f *firstKey) Drop() error {
	if err := os.Remove(f.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // the operator has already removed it
}

func firstKeyIn(dir string, log *slog.Logger) *firstKey {
	return &firstKey{path: filepath.Join(dir, firstKeyFile), log: log}
}
