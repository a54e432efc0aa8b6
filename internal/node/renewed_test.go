package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
)

// place is a node's directory of certificates and its data directory.
type place struct {
	t     *testing.T
	ca    *pki.CA
	trust Trust
	data  string
	key   *pki.Node // for requesting further certificates
}

// newPlace gives a node a certificate with an age and a lifetime.
func newPlace(t *testing.T, age, life time.Duration) *place {
	t.Helper()
	dir := t.TempDir()
	ca, err := clusterfiles.Init(dir, "test", time.Now().Add(-1000*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	id := pki.Identity{Cluster: "test", Role: pki.RoleAgent, ID: "a1"}
	if err := clusterfiles.IssueNode(ca, id, dir, nil, time.Now().Add(-age), life); err != nil {
		t.Fatal(err)
	}
	files := clusterfiles.In(dir)
	p := &place{t: t, ca: ca, data: t.TempDir(), trust: Trust{CA: files.CA, Cert: files.Cert, Key: files.Key, GossipKey: files.GossipKey}}
	if p.key, err = pki.LoadNode(files.CA, files.Cert, files.Key); err != nil {
		t.Fatal(err)
	}
	return p
}

// sign returns another certificate for the node's key.
func (p *place) sign(id string, age, life time.Duration) []byte {
	p.t.Helper()
	request, err := p.key.Request()
	if err != nil {
		p.t.Fatal(err)
	}
	cert, err := p.ca.Sign(request, pki.Identity{Cluster: "test", Role: pki.RoleAgent, ID: id}, time.Now().Add(-age), life)
	if err != nil {
		p.t.Fatal(err)
	}
	return cert
}

func (p *place) renewed(text []byte) {
	p.t.Helper()
	if err := os.WriteFile(filepath.Join(p.data, renewedFile), text, 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// expires loads the certificates like a start and returns how long the used one is valid.
func (p *place) expires() time.Duration {
	p.t.Helper()
	node, _, err := p.trust.Load(pki.RoleAgent, p.data)
	if err != nil {
		p.t.Fatal(err)
	}
	return time.Until(node.Expires()).Round(time.Hour)
}

func TestTheNewestValidCertificateIsUsedAtTheNextStart(t *testing.T) {
	const h = time.Hour
	for _, tt := range []struct {
		name                    string
		age, life               time.Duration // of the certificate in --cert
		renewedAge, renewedLife time.Duration
		want                    time.Duration
	}{
		{"renewed, the first has expired", 100 * h, 90 * h, 30 * h, 90 * h, 60 * h},
		{"renewed, the first is still valid", 60 * h, 90 * h, 10 * h, 90 * h, 80 * h},
		{"an operator put a newer one at --cert", 1 * h, 90 * h, 10 * h, 900 * h, 89 * h},
		{"the newer one at --cert was short and has expired", 5 * h, 2 * h, 10 * h, 90 * h, 80 * h},
		{"both have expired", 100 * h, 90 * h, 50 * h, 40 * h, -10 * h},
	} {
		p := newPlace(t, tt.age, tt.life)
		p.renewed(p.sign("a1", tt.renewedAge, tt.renewedLife))
		if got := p.expires(); got != tt.want {
			t.Errorf("%s: it is valid for %v, want %v", tt.name, got, tt.want)
		}
		if p.trust.renewed != nil {
			t.Errorf("%s: got %v, want no error", tt.name, p.trust.renewed)
		}
	}
}

func TestAFileThatIsNoRenewedCertificateKeepsNoNodeFromStarting(t *testing.T) {
	p := newPlace(t, time.Hour, 30*time.Hour)
	good := p.sign("a1", 0, 90*time.Hour)
	stranger := newPlace(t, 0, 90*time.Hour)
	otherKey, err := os.ReadFile(stranger.trust.Cert)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{
		"empty": nil, "half": good[:len(good)/2], "zeros": make([]byte, 4096), "another id": p.sign("a2", 0, 90*time.Hour),
		"another key and authority": otherKey, "another authority": stranger.sign("a1", 0, 90*time.Hour),
	} {
		p.renewed(text)
		if got := p.expires(); got != 29*time.Hour {
			t.Errorf("%s: the certificate is valid for %v, want that of --cert", name, got)
		}
		if all := strings.Join(p.trust.Warnings("m1"), "\n"); !strings.Contains(all, renewedFile+" is ignored") {
			t.Errorf("%s: got %q, want the file named", name, all)
		}
	}
	if err := os.Remove(filepath.Join(p.data, renewedFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(filepath.Join(p.data, renewedFile), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := p.expires(); got != 29*time.Hour {
		t.Errorf("a directory: the certificate is valid for %v, want that of --cert", got)
	}
}

func TestAnExpiredCertificateIsToldWithNodeDateAndRemedy(t *testing.T) {
	p := newPlace(t, 100*time.Hour, 90*time.Hour)
	p.expires()
	all := strings.Join(p.trust.Warnings("m1"), "\n")
	for _, want := range []string{"agent node m1", "expired at " + p.key.Expires().UTC().Format(time.RFC3339), "ecsctl ca issue --role agent --id a1"} {
		if !strings.Contains(all, want) {
			t.Errorf("got %q, want %q in it", all, want)
		}
	}
	p = newPlace(t, 0, 1000*time.Hour)
	p.expires()
	if got := p.trust.Warnings("m1"); got != nil {
		t.Errorf("got %q about a certificate that is valid for a long time", got)
	}
}
