package auth

import (
	"crypto/sha256"
	"testing"
	"time"

	"ecs/internal/access"
)

func FuzzPersonSecret(f *testing.F) {
	mac := func(text []byte) []byte { return new(sha256.Sum256(text))[:] }
	key, now := &access.Key{ID: "a", Hash: "h"}, time.Unix(1e9, 0)
	valid := PersonSecret(mac, key, now.Add(time.Second))
	for _, seed := range []string{valid, "0" + valid, "+" + valid, valid + ".", PersonSecret(mac, key, now), "", "."} {
		f.Add(seed)
	}
	keyring := NewKeyring(nil, access.Run, nil)
	keyring.now = func() time.Time { return now }
	keyring.AcceptPersons(mac)
	f.Fuzz(func(t *testing.T, secret string) {
		if got := keyring.personEntry(key).matches(secret); got != (secret == valid) {
			t.Errorf("got %v for %q", got, secret)
		}
	})
}
