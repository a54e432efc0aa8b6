package authority

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"slices"
	"testing"
)

func TestOnlyTheSameSecretGivesTheSameAuthority(t *testing.T) {
	first, _ := New([]byte("task"))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(first.PEM())
	for secret, trusted := range map[string]bool{"task": true, "another task": false} {
		later, _ := New([]byte(secret))
		cert, err := later.For("a.example")
		if err == nil {
			_, err = cert.Leaf.Verify(x509.VerifyOptions{DNSName: "a.example", Roots: roots})
		}
		if (err == nil) != trusted || !bytes.Equal(cert.Leaf.AuthorityKeyId, later.cert.SubjectKeyId) {
			t.Errorf("%s: got %v and the authority's identifier %x", secret, err, cert.Leaf.AuthorityKeyId)
		}
	}
	// The same secret must give this subject and key identifier in every release. A container that keeps running
	// through an upgrade of the agent trusts only the CA certificate that it got from the earlier release.
	const want = "CN=ECS task authority a140b69f1acc5f84,O=ECS a140b69f1acc5f8415f66178bee14211b13569ba"
	if got := fmt.Sprintf("%s %x", first.cert.Subject, first.cert.SubjectKeyId); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func FuzzCertificates(f *testing.F) {
	a, _ := New(nil)
	f.Add(slices.Concat([]byte("a comment\n-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"), a.PEM()))
	f.Fuzz(func(t *testing.T, text []byte) {
		got := Certificates(slices.Concat(a.PEM(), text))
		if !bytes.HasPrefix(got, a.PEM()) || bytes.Contains(got, []byte(" KEY-")) || !bytes.Equal(Certificates(got), got) {
			t.Errorf("got %s", got)
		}
	})
}
