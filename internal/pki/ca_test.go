package pki

import (
	"bytes"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// checkUsable fails the test if an authority that is valid now signs a certificate that
// nodes refuse.
func checkUsable(t *testing.T, ca *CA) {
	t.Helper()
	now := time.Now()
	cert, key, err := ca.Issue(Identity{ca.Cluster(), RoleAgent, "a1"}, nil, now, time.Hour)
	if err != nil {
		t.Fatalf("an accepted authority can't sign: %v", err)
	}
	if now.Before(ca.cert.NotBefore) || now.After(ca.cert.NotAfter) {
		return
	}
	if _, err := NewNode(ca.CertPEM(), cert, key); err != nil {
		t.Errorf("its certificate is not accepted: %v", err)
	}
}

func TestADamagedAuthorityIsRefusedOrWorks(t *testing.T) {
	ca := newCA(t, "prod")
	withRemedy := 0
	for bit := range 8 * len(ca.cert.Raw) {
		der := bytes.Clone(ca.cert.Raw)
		der[bit/8] ^= 1 << (bit % 8)
		damaged, err := LoadCA(pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: der}), ca.KeyPEM())
		switch {
		case err == nil:
			checkUsable(t, damaged)
		case strings.Contains(err.Error(), "replace it with the ca.crt of another node"):
			withRemedy++
		}
		if t.Failed() {
			t.Fatalf("bit %d of the certificate was changed", bit)
		}
	}
	if withRemedy == 0 {
		t.Error("no refusal names the remedy")
	}
}

// A wrong clock must not look like a damaged file.
func TestAnAuthorityOpensOutsideItsLifetime(t *testing.T) {
	for _, made := range []time.Time{time.Now().Add(-2 * caLifetime), time.Now().Add(caLifetime)} {
		if _, err := NewCA("prod", made); err != nil {
			t.Errorf("made at %v: %v", made, err)
		}
	}
}

func TestKeyAndCertificateMayShareAFile(t *testing.T) {
	ca := newCA(t, "prod")
	want := Identity{"prod", RoleAgent, "a1"}
	cert, key, err := ca.Issue(want, nil, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "both.pem")
	if err := os.WriteFile(file, append(key, cert...), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := IdentityInFile(file); got != want {
		t.Errorf("got %v and %v, want %v", got, err, want)
	}
}
