package apitest

import (
	"context"
	"encoding/hex"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/auth"
	"ecs/internal/access"
	"ecs/proto/api"
)

// These are the keys of a world. Alice and Bob have the role run, Olga is an operator, and Root is an admin.
const (
	Alice = "alice"
	Bob   = "bob"
	Olga  = "olga"
	Root  = "root"
)

// Pairs are API keys and their secrets.
type Pairs map[string]string

// Behind implements auth.Authenticator.
func (Pairs) Behind() bool { return false }

// Remembered implements auth.Authenticator.
func (p Pairs) Remembered(key, secret string) (access.Principal, bool) {
	return access.Principal{Key: key, Owner: key, Role: roles[key]}, p[key] != "" && p[key] == secret
}

// Authenticate implements auth.Authenticator.
func (p Pairs) Authenticate(_ context.Context, a auth.Attempt) (access.Principal, error) {
	who, ok := p.Remembered(a.Key, a.Secret)
	if !ok {
		return access.Principal{}, auth.ErrWrongSecret
	}
	return who, nil
}

// Holder implements auth.Authenticator.
func (p Pairs) Holder(key string) (access.Principal, string, bool) {
	return access.Principal{Key: key, Owner: key, Role: roles[key]}, p[key], p[key] != ""
}

// FormerHolder implements auth.Authenticator.
func (Pairs) FormerHolder(string) (access.Principal, string, bool) {
	return access.Principal{}, "", false
}

// StillValid implements auth.Authenticator.
func (p Pairs) StillValid(who access.Principal) bool { return p[who.Key] != "" }

// Changed implements auth.Authenticator.
func (Pairs) Changed() (<-chan struct{}, time.Duration) { return nil, 0 }

// roles are the roles of the keys in Pairs.
var roles = map[string]access.Role{Alice: access.Run, Bob: access.Run, Olga: access.Operate, Root: access.Admin}

// WithKeyring checks keys against the world's replicated state.
func WithKeyring(role access.Role) func(*Config) {
	return func(c *Config) { c.Auth = auth.NewKeyring(nil, role, c.Reader.(*World)) }
}

// Basic returns a value for the Authorization header.
func Basic(key, secret string) string {
	r, _ := http.NewRequest(http.MethodGet, "/", nil)
	r.SetBasicAuth(key, secret)
	return r.Header.Get("Authorization")
}

// callerFor returns the key with the lowest role that may use a path. It is the admin for a path that is not listed here.
func callerFor(method, path string) string {
	path, _, _ = strings.Cut(path, "?")
	under := func(resources ...string) bool {
		return slices.ContainsFunc(resources, func(name string) bool { return strings.HasPrefix(path+"/", "/v2/"+name+"/") })
	}
	switch {
	case under("tasks", "batches", "schedules", "logs", "webhooks", "overview", "usage", "dashboard", "secrets"), strings.HasPrefix(path, "/v1"), path == "/v2/store":
		return Alice
	case under("nodes") && !strings.HasSuffix(path, "/leave"), under("containers", "images", "store"), under("cluster") && method == http.MethodGet, path == "/metrics":
		return Olga
	}
	return Root
}

// TokenID returns the id of a token in lists.
func TokenID(t *testing.T, text string) string {
	t.Helper()
	token, err := api.ParseJoinToken(text)
	if err != nil {
		t.Fatal(err)
	}
	hash := token.Hash()
	return hex.EncodeToString(hash[:])
}

// KeyWorld is a world with the keys of the replicated state. It returns a function that makes a
// key and returns the header with its secret.
func KeyWorld(t *testing.T, changes ...func(*Config)) (*World, func(access.Key) []string) {
	w := NewWorld(t, append(changes, func(cfg *Config) { cfg.Auth = auth.NewKeyring(nil, access.Run, cfg.Reader.(auth.Record)) })...)
	return w, func(k access.Key) []string {
		t.Helper()
		if k.Role == "" {
			k.Role = access.Run
		}
		if err := w.PutKey(t.Context(), k, "secret"); err != nil {
			t.Fatal(err)
		}
		return []string{"Authorization", Basic(k.ID, "secret")}
	}
}
