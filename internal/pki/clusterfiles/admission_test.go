package clusterfiles

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"ecs/internal/atomicfile"
	"ecs/internal/pki"
)

// cluster is a cluster that admits a control node.
type cluster struct {
	t      *testing.T
	ca     *pki.CA
	pin    [32]byte
	gossip []byte
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	ca, err := pki.NewCA("prod", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pin, err := pki.Pin(ca.CertPEM())
	if err != nil {
		t.Fatal(err)
	}
	return &cluster{t, ca, pin, bytes.Repeat([]byte{1}, 32)}
}

func places(dir string) Places {
	p := In(dir)
	p.CAKey, p.Settings = filepath.Join(dir, CAKey), filepath.Join(dir, "node.cluster.yaml")
	return p
}

// admit returns the answer for a key. The certificate is different each time.
func (c *cluster) admit(key []byte) Admission {
	c.t.Helper()
	request, err := pki.RequestFor(key)
	if err != nil {
		c.t.Fatal(err)
	}
	cert, err := c.ca.Sign(request, pki.Identity{Cluster: "prod", Role: pki.RoleControl, ID: "n"}, time.Now(), time.Hour)
	if err != nil {
		c.t.Fatal(err)
	}
	return Admission{Authority: c.ca.CertPEM(), AuthorityKey: c.ca.KeyPEM(), Cert: cert, Key: key, GossipKey: c.gossip,
		SealKey: bytes.Repeat([]byte{2}, 32), Settings: []byte("key_rate: 5\n")}
}

// After a failure in the middle, a second attempt uses the same key, keeps the existing
// files and writes the others.
func TestAnAdmissionGoesOnWhereItBrokeOff(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	p := places(filepath.Join(dir, "etc"))
	key, err := Begin(p, c.pin)
	if err != nil {
		t.Fatal(err)
	}
	// The seal key can't be written: the files before it are written, but not the
	// certificate.
	if err := os.WriteFile(p.SealKey, []byte("another\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := WriteAdmission(p, c.admit(key)); !errors.Is(err, fs.ErrExist) && !strings.Contains(err.Error(), SealKey) {
		t.Errorf("got %v, want the seal key named", err)
	}
	if there, _ := exists(p.Cert); there {
		t.Error("the certificate is there before the rest")
	}
	if err := os.Remove(p.SealKey); err != nil {
		t.Fatal(err)
	}
	again, err := Begin(p, c.pin)
	if err != nil || !bytes.Equal(again, key) {
		t.Fatalf("got another key, %v", err)
	}
	c.gossip = bytes.Repeat([]byte{3}, 32) // rotated in the meantime
	rest, ready := c.admit(again), false
	rest.Ready = func() error {
		ready = true
		for _, path := range p.All() {
			if there, err := exists(path); err != nil || there != (path != p.Cert) {
				t.Errorf("all files but the certificate must exist: %s: %t, %v", path, there, err)
			}
		}
		return nil
	}
	if err := WriteAdmission(p, rest); err != nil || !ready {
		t.Fatalf("got %v, Ready called: %t", err, ready)
	}
	if got, err := ReadKey(p.GossipKey); err != nil || !bytes.Equal(got, c.gossip) {
		t.Errorf("got %v, %v, want the newest gossip key", got, err)
	}
	if node, err := pki.LoadNode(p.CA, p.Cert, p.Key); err != nil || node.Identity().ID != "n" {
		t.Errorf("got %v", err)
	}
	for path, want := range map[string]fs.FileMode{p.CA: 0o644, p.CAKey: 0o600, p.Key: 0o600, p.GossipKey: 0o600, p.SealKey: 0o600, p.Cert: 0o644} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v, want mode %o", path, info, err, want)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "etc", "*"+atomicfile.Suffix)); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

// The daemon may run as another user than who joins it: what is no secret it has to be
// able to read.
func TestCertificatesAreReadableWhateverTheUmaskIs(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	c := newCluster(t)
	p := places(t.TempDir())
	if err := os.WriteFile(p.CA, c.ca.CertPEM(), 0o600); err != nil { // copied here
		t.Fatal(err)
	}
	if err := WriteAdmission(p, c.admit(mustKey(t))); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]fs.FileMode{p.CA: 0o644, p.Cert: 0o644, p.Settings: 0o644, p.Key: 0o600, p.CAKey: 0o600} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v, want mode %o", path, info, err, want)
		}
	}
}

// An agent and a control node on one machine share the authority and the gossip key.
func TestASecondNodeOfTheMachineSharesFiles(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	for _, name := range []string{"control", "agent"} {
		p := places(dir)
		p.Cert, p.Key = filepath.Join(dir, name+".crt"), filepath.Join(dir, name+".key")
		key, err := Begin(p, c.pin)
		if err != nil {
			t.Fatal(err)
		}
		if err := WriteAdmission(p, c.admit(key)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if os.Geteuid() != 0 {
			continue
		}
		// A replaced file keeps its owner, because the other daemon reads it too.
		const other = 65534
		if err := os.Lchown(p.GossipKey, other, other); err != nil {
			t.Fatal(err)
		}
		c.gossip = append([]byte{9}, c.gossip[1:]...)
		if err := WriteAdmission(p, c.admit(key)); !errors.Is(err, fs.ErrExist) { // its certificate exists
			t.Errorf("%s again: got %v", name, err)
		}
		if info, err := os.Stat(p.GossipKey); err != nil || info.Sys().(*syscall.Stat_t).Uid != other {
			t.Errorf("%s: the owner of the gossip key has changed: %v", name, err)
		}
	}
}

func TestFilesOfAnotherClusterAreNeverWrittenOver(t *testing.T) {
	c, other := newCluster(t), newCluster(t)
	for name, there := range map[string]map[string][]byte{
		"its authority":               {CACert: other.ca.CertPEM()},
		"an invalid gossip key":       {GossipKey: []byte("x")},
		"a key without its authority": {CAKey: other.ca.KeyPEM()},
		"another authority's key":     {CACert: c.ca.CertPEM(), CAKey: other.ca.KeyPEM()},
		"no authority":                {CACert: []byte("x")},
	} {
		dir := t.TempDir()
		for file, text := range there {
			if err := os.WriteFile(filepath.Join(dir, file), text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Begin(places(dir), c.pin); err == nil || !strings.Contains(err.Error(), dir) {
			t.Errorf("%s: got %v, want the file named", name, err)
		}
		key := c.admit(mustKey(t))
		if err := WriteAdmission(places(dir), key); err == nil {
			t.Errorf("%s: written over", name)
		}
		for file, text := range there {
			if got, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !bytes.Equal(got, text) {
				t.Errorf("%s: %s has changed: %v", name, file, err)
			}
		}
	}
}

func mustKey(t *testing.T) []byte {
	t.Helper()
	_, key, err := pki.NewRequest()
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// If the files can't be written, no request is made.
func TestPlacesAreTriedBeforehand(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "file"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p := places(dir)
	p.CAKey = filepath.Join(dir, "file", CAKey)
	if _, err := Begin(p, c.pin); err == nil || !strings.Contains(err.Error(), filepath.Join(dir, "file")) {
		t.Errorf("got %v", err)
	}
	if there, _ := exists(p.Key); there {
		t.Error("a key was created")
	}
}
