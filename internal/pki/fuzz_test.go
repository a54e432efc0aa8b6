package pki

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// FuzzLoadCA reads arbitrary files of an authority. If they are accepted, the authority
// must sign certificates that are valid only for nodes of its cluster.
func FuzzLoadCA(f *testing.F) {
	ca, other := newCA(f, "prod"), newCA(f, "other")
	f.Add(ca.CertPEM(), ca.KeyPEM())
	f.Add(ca.CertPEM(), other.KeyPEM())
	f.Add(append([]byte("text before\n"), ca.CertPEM()...), append(ca.KeyPEM(), other.KeyPEM()...))
	cert, key, err := ca.Issue(Identity{"prod", RoleAgent, "a1"}, nil, time.Now(), time.Hour)
	if err != nil {
		f.Fatal(err)
	}
	f.Add(cert, key) // of a node, not of an authority
	f.Fuzz(func(t *testing.T, certPEM, keyPEM []byte) {
		if ca, err := LoadCA(certPEM, keyPEM); err == nil {
			checkUsable(t, ca)
		}
	})
}

// FuzzLoadNode reads arbitrary files of a node. If they are accepted, the certificate
// must have an identity of the authority's cluster and its signature.
func FuzzLoadNode(f *testing.F) {
	ca, foreign := newCA(f, "prod"), newCA(f, "prod")
	for _, by := range []*CA{ca, foreign} {
		cert, key, err := by.Issue(Identity{"prod", RoleControl, "c1"}, []string{"localhost"}, time.Now(), time.Hour)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(ca.CertPEM(), cert, key)
		f.Add(ca.CertPEM(), append(bytes.Clone(cert), ca.CertPEM()...), key)
	}
	f.Add(ca.CertPEM(), ca.CertPEM(), ca.KeyPEM())
	f.Fuzz(func(t *testing.T, caPEM, certPEM, keyPEM []byte) {
		dir := t.TempDir()
		var files [3]string
		for i, text := range [][]byte{caPEM, certPEM, keyPEM} {
			files[i] = filepath.Join(dir, string(rune('a'+i)))
			if err := os.WriteFile(files[i], text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		id, idErr := IdentityInFile(files[1])
		n, err := LoadNode(files[0], files[1], files[2])
		if err != nil {
			return
		}
		if idErr != nil || n.Identity() != id || id.Validate() != nil {
			t.Errorf("got identity %+v, but the file has %+v, %v", n.Identity(), id, idErr)
		}
		leaf := n.cert.Load().Leaf
		root, err := parseCert(caPEM)
		if err != nil {
			t.Fatal(err)
		}
		if err := leaf.CheckSignatureFrom(root); err != nil {
			t.Errorf("another authority signed it: %v", err)
		}
	})
}
