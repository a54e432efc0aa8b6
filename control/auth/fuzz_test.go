package auth

import (
	"strings"
	"testing"
)

// FuzzHtpasswdHash tests the parser for the hash in an htpasswd line.
func FuzzHtpasswdHash(f *testing.F) {
	f.Add("$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy")
	f.Add("$2y$05$/OK.fbVrR/bpIqNJ5ianF.CE5elHaaO4EbggVDjb8P19RukzXSM3e")
	f.Add("$apr1$4NBeIjR3$X3ZbyRQkyRrUeO1u3VvKQ0")
	f.Add("$5$rounds=1000$saltstring$pQlRgOPGjBXjTDSSGeYEAKXQZt5dvtw4nlg6nYiCcU6")
	f.Add("{SHA}VBPuJHI7uixaa6LQGWx4s+5GKNE=")
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseFileHash(text)
		if err == nil && (p.matches == nil || p.stored != text) {
			t.Errorf("%q is accepted, but can't be checked", text)
		}
		if err != nil && len(text) > 8 && strings.Contains(err.Error(), text) {
			t.Errorf("the error contains the hash: %v", err)
		}
	})
}
