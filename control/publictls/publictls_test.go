package publictls

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// pairFiles writes a certificate for a name into dir.
func pairFiles(t testing.TB, dir, name string, end time.Time) Pair {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name},
		DNSNames: []string{name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: end}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	p := Pair{Cert: filepath.Join(dir, name+".crt"), Key: filepath.Join(dir, name+".key"), Domain: name}
	for file, block := range map[string]*pem.Block{p.Cert: {Type: "CERTIFICATE", Bytes: der}, p.Key: {Type: "PRIVATE KEY", Bytes: raw}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

// shake makes a handshake and returns the server's certificate.
func shake(t *testing.T, server *tls.Config, client *tls.Config) (tls.ConnectionState, error) {
	t.Helper()
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	go tls.Server(a, server).Handshake()
	client.InsecureSkipVerify = true
	conn := tls.Client(b, client)
	err := conn.Handshake()
	return conn.ConnectionState(), err
}

func TestCertificateIsChosenByName(t *testing.T) {
	dir, end := t.TempDir(), time.Now().Add(time.Hour)
	s, warnings, err := New(Config{Pairs: []Pair{pairFiles(t, dir, "api.example.org", end), pairFiles(t, dir, "docs.example.org", end.Add(-time.Minute))}})
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	for asked, want := range map[string]string{"api.example.org": "api.example.org", "docs.example.org": "docs.example.org",
		"DOCS.example.org": "docs.example.org", "other": "api.example.org", "": "api.example.org"} {
		state, err := shake(t, s.TLS(), &tls.Config{ServerName: asked})
		if err != nil {
			t.Fatal(err)
		}
		if got := state.PeerCertificates[0].DNSNames[0]; got != want {
			t.Errorf("%q: got %s, want %s", asked, got, want)
		}
	}
	if got := s.NotAfter(); got.After(end.Add(-30 * time.Second)) {
		t.Errorf("got %s, want the earlier end", got)
	}
}

func TestTheWildcardCertificateServesOnlyItsNamesAndIsRenewed(t *testing.T) {
	dir, end := t.TempDir(), time.Now().Add(time.Hour).Truncate(time.Second)
	const api, wildcard = "api.ports.test", "*.ports.test"
	ports := pairFiles(t, dir, wildcard, end.Add(-time.Minute))
	s, _, err := New(Config{Pairs: []Pair{pairFiles(t, dir, api, end)}, Ports: &ports})
	if err != nil {
		t.Fatal(err)
	}
	if !s.NotAfter().Equal(end) || !s.PortsNotAfter().Equal(end.Add(-time.Minute)) {
		t.Errorf("got the ends %s and %s, want that of each certificate", s.NotAfter(), s.PortsNotAfter())
	}
	pairFiles(t, dir, wildcard, end)
	s.look(slog.New(slog.DiscardHandler), "")
	for asked, want := range map[string]string{"80-a.ports.test": wildcard, "80-A.Ports.Test": wildcard,
		api: api, "ports.test": api, "a.b.ports.test": api, "80-a.other.test": api, "": api} {
		state, err := shake(t, s.TLS(), &tls.Config{ServerName: asked})
		if err != nil {
			t.Fatal(err)
		}
		if got := state.PeerCertificates[0]; got.DNSNames[0] != want || !got.NotAfter.Equal(end) {
			t.Errorf("%q: got %s until %s, want %s until %s", asked, got.DNSNames, got.NotAfter, want, end)
		}
	}
}

func TestChangedFilesCountWithoutARestart(t *testing.T) {
	dir := t.TempDir()
	p := pairFiles(t, dir, "api", time.Now().Add(time.Hour))
	s, _, err := New(Config{Pairs: []Pair{p}})
	if err != nil {
		t.Fatal(err)
	}
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	serial := func() string {
		state, err := shake(t, s.TLS(), &tls.Config{})
		if err != nil {
			t.Fatal(err)
		}
		return state.PeerCertificates[0].SerialNumber.String()
	}
	first := serial()
	// The change is incomplete: the new certificate with the old key.
	oldKey, err := os.ReadFile(p.Key)
	if err != nil {
		t.Fatal(err)
	}
	pairFiles(t, dir, "api", time.Now().Add(2*time.Hour))
	newKey, err := os.ReadFile(p.Key)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(p.Key, oldKey, 0o600); err != nil {
		t.Fatal(err)
	}
	told := s.look(log, "")
	told = s.look(log, told)
	if serial() != first || strings.Count(logged.String(), "can't use the public certificate") != 1 {
		t.Errorf("got log %s, want the last valid pair in use and one log line", logged.String())
	}
	if err := os.WriteFile(p.Key, newKey, 0o600); err != nil {
		t.Fatal(err)
	}
	if told = s.look(log, told); told != "" || serial() == first || !strings.Contains(logged.String(), "certificate loaded") {
		t.Errorf("the new pair is not in use: %s", logged.String())
	}
	if err := os.Remove(p.Cert); err != nil {
		t.Fatal(err)
	}
	if s.look(log, ""); serial() == first {
		t.Error("a missing file put an old pair in use")
	}
}

func TestSettingsAreMozillasIntermediate(t *testing.T) {
	s, _, err := New(Config{Pairs: []Pair{pairFiles(t, t.TempDir(), "api", time.Now().Add(time.Hour))}})
	if err != nil {
		t.Fatal(err)
	}
	c := s.TLS()
	if c.MinVersion != tls.VersionTLS12 || c.MaxVersion != tls.VersionTLS13 || len(c.CipherSuites) != 6 || c.CurvePreferences != nil {
		t.Errorf("got %+v", c)
	}
	for _, old := range []uint16{tls.VersionTLS10, tls.VersionTLS11} {
		if _, err := shake(t, s.TLS(), &tls.Config{MinVersion: old, MaxVersion: old}); err == nil {
			t.Errorf("a client with version %x is accepted", old)
		}
	}
	if _, err := shake(t, s.TLS(), &tls.Config{MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}}); err == nil {
		t.Error("a CBC suite is accepted")
	}
}

func TestVersionsAndCiphersAreHonoured(t *testing.T) {
	pair := pairFiles(t, t.TempDir(), "api", time.Now().Add(time.Hour))
	make := func(versions, ciphers string) (*Source, []string, error) {
		return New(Config{Pairs: []Pair{pair}, Versions: []string{versions}, Ciphers: []string{ciphers}})
	}
	s, warnings, err := make("TLSv1.2", "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-SHA384:TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384:!MD5:TLS_AES_128_GCM_SHA256")
	if err != nil || len(warnings) != 2 || !strings.Contains(warnings[0], "ECDHE-ECDSA-AES256-SHA384") {
		t.Fatalf("got %v, %v", warnings, err)
	}
	if want := []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384}; !slices.Equal(s.suites, want) || s.max != tls.VersionTLS12 {
		t.Errorf("got %v up to %x, want %v", s.suites, s.max, want)
	}
	if s, _, err := make("TLSv1.2, TLSv1.3", ""); err != nil || s.min != tls.VersionTLS12 || s.max != tls.VersionTLS13 {
		t.Errorf("got %v", err)
	}
	for _, bad := range [][2]string{{"TLSv1.1 TLSv1.2", ""}, {"SSLv3", ""}, {"1.9", ""}, {",", ""}, {"", "nonsense"}, {"", "ECDHE-RSA-AES256-SHA384"}, {"", "ECDHE-RSA-CHACHA20-POLY1305"}} {
		if _, _, err := make(bad[0], bad[1]); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

func TestEveryFaultOfTheFilesIsNamed(t *testing.T) {
	dir := t.TempDir()
	a, b := pairFiles(t, dir, "a", time.Now().Add(time.Hour)), pairFiles(t, dir, "b", time.Now().Add(time.Hour))
	_, _, err := New(Config{Pairs: []Pair{{Cert: a.Cert, Key: b.Key}, {Cert: filepath.Join(dir, "none"), Key: a.Key}}, Versions: []string{"TLSv1"}})
	if err == nil || !strings.Contains(err.Error(), a.Cert) || !strings.Contains(err.Error(), "none") || !strings.Contains(err.Error(), "no longer secure") {
		t.Errorf("got %v", err)
	}
	if _, _, err := New(Config{}); err == nil {
		t.Error("a configuration without certificates is accepted")
	}
}

// FuzzSettings checks that accepted lists of versions and suites are secure.
func FuzzSettings(f *testing.F) {
	f.Add("TLSv1.2 TLSv1.3", "ECDHE-RSA-AES128-GCM-SHA256:!MD5")
	f.Add("SSLv3", "DES-CBC3-SHA")
	f.Fuzz(func(t *testing.T, list, ciphers string) {
		if low, high, err := versions([]string{list}); err == nil && (low < tls.VersionTLS12 || high < low) {
			t.Errorf("got versions %x to %x", low, high)
		}
		ids, _, err := suites([]string{ciphers})
		for _, id := range ids {
			if err == nil && suiteOf(tls.CipherSuiteName(id)) != id {
				t.Errorf("got suite %x", id)
			}
		}
	})
}

// TestAChainThatClientsCanNotReadIsRefused is a case that FuzzPair has found.
func TestAChainThatClientsCanNotReadIsRefused(t *testing.T) {
	p := pairFiles(t, t.TempDir(), "a.example", time.Now().Add(time.Hour))
	text, err := os.ReadFile(p.Cert)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	// The last byte of the point: the one before the extensions' tag.
	at := bytes.Index(block.Bytes, []byte{0xa3, 0x18, 0x30, 0x16})
	block.Bytes[at-1] ^= 1
	if err := os.WriteFile(p.Cert, append(text, pem.EncodeToMemory(block)...), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := New(Config{Pairs: []Pair{p}}); err == nil || !strings.Contains(err.Error(), "certificate 2 of the chain") {
		t.Errorf("got %v, want an error for the second certificate", err)
	}
}

// FuzzPair reads arbitrary files of a public certificate. If they are accepted, a client
// must be able to read the certificate.
func FuzzPair(f *testing.F) {
	good, other := pairFiles(f, f.TempDir(), "a.example", time.Now().Add(time.Hour)), pairFiles(f, f.TempDir(), "b.example", time.Now().Add(time.Hour))
	for _, p := range []Pair{good, other, {Cert: good.Cert, Key: other.Key}} {
		cert, err := os.ReadFile(p.Cert)
		if err != nil {
			f.Fatal(err)
		}
		key, err := os.ReadFile(p.Key)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(cert, key)
		f.Add(append(bytes.Clone(cert), cert...), append([]byte("text\n"), key...))
	}
	f.Fuzz(func(t *testing.T, cert, key []byte) {
		dir := t.TempDir()
		p := Pair{Cert: filepath.Join(dir, "crt"), Key: filepath.Join(dir, "key")}
		for file, text := range map[string][]byte{p.Cert: cert, p.Key: key} {
			if err := os.WriteFile(file, text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		s, _, err := New(Config{Pairs: []Pair{p}})
		if err != nil {
			return
		}
		state, err := shake(t, s.TLS(), &tls.Config{})
		if err != nil || !state.PeerCertificates[0].NotAfter.Equal(s.NotAfter()) {
			t.Errorf("an accepted pair is not sent: %v", err)
		}
	})
}

// A certificate that the process issues is replaced when Issue returns a new one.
func TestIssuedCertificateIsReplacedWhileItRuns(t *testing.T) {
	dir := t.TempDir()
	var next []string // the names to issue for, one after the other
	issue := func(inUse *x509.Certificate) (cert, key []byte, err error) {
		if len(next) == 0 {
			return nil, nil, nil
		}
		name := next[0]
		if next = next[1:]; name == "" {
			return nil, nil, errors.New("no entropy")
		}
		if inUse != nil && inUse.DNSNames[0] == name {
			t.Errorf("asked for %s again", name)
		}
		p := pairFiles(t, dir, name, time.Now().Add(time.Hour))
		cert, certErr := os.ReadFile(p.Cert)
		key, keyErr := os.ReadFile(p.Key)
		return cert, key, errors.Join(certErr, keyErr)
	}
	next = []string{"first"}
	s, _, err := New(Config{Pairs: []Pair{{Issue: issue}}})
	if err != nil {
		t.Fatal(err)
	}
	var logged bytes.Buffer
	log := slog.New(slog.NewTextHandler(&logged, nil))
	for _, step := range []struct{ issued, served string }{{"second", "second"}, {"", "second"}, {"third", "third"}} {
		next = []string{step.issued}
		s.look(log, "")
		s.look(log, "") // nothing has changed
		state, err := shake(t, s.TLS(), &tls.Config{})
		if err != nil || state.PeerCertificates[0].DNSNames[0] != step.served {
			t.Errorf("after %q: got %v, %v, want %s", step.issued, state.PeerCertificates, err, step.served)
		}
	}
	if !strings.Contains(logged.String(), "no entropy") || strings.Count(logged.String(), "certificate loaded") != 2 {
		t.Errorf("got log %s", logged.String())
	}
}
