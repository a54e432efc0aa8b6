// Package publictls provides TLS for the port that clients use. The certificates come
// from files that may change at any time, or are issued by the process. The server name
// selects the certificate. The default settings are Mozilla's intermediate configuration.
package publictls

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"ecs/internal/wait"
)

// lookEvery is the interval for checking the files for changes.
const lookEvery = 10 * time.Second

// Pair is one certificate with its chain and key, in PEM files.
type Pair struct {
	Cert, Key string
	// Domain is the server name for which this pair is used. The first pair is also used
	// for the names that no other has.
	Domain string
	// Issue creates certificate and key in PEM, instead of the files. It is called every
	// 10 s with the current certificate, which is nil at first, and returns nothing if
	// that is still good.
	Issue func(inUse *x509.Certificate) (cert, key []byte, err error)
}

// String describes the pair for people.
func (p Pair) String() string {
	if p.Issue != nil {
		return "the certificate that this node signs itself"
	}
	return p.Cert
}

// Config is the configuration of a Source. Versions and Ciphers use the names of nginx
// and OpenSSL: TLSv1.2, ECDHE-RSA-AES128-GCM-SHA256. Empty: Mozilla's intermediate
// configuration.
type Config struct {
	Pairs []Pair
	// Ports is the wildcard certificate for the addresses of ports; nil: none. It is chosen by its own
	// wildcard names, because the domain of those addresses can change while the node runs.
	Ports    *Pair
	Versions []string
	Ciphers  []string
}

// Source provides the certificates for handshakes. It is safe for concurrent use.
type Source struct {
	pairs    []*pair
	ports    *pair // also the last of pairs; nil: none
	min, max uint16
	suites   []uint16
}

// pair is one certificate in its last valid version.
type pair struct {
	Pair
	wildcard bool // the certificate must have a wildcard name
	now      atomic.Pointer[loaded]
}

type loaded struct {
	cert            tls.Certificate
	certPEM, keyPEM []byte
	names           string
}

// New reads the files. warnings lists settings that were ignored. An expired certificate
// is accepted, so that the process can report it.
func New(cfg Config) (s *Source, warnings []string, err error) {
	s = new(Source)
	var faults []error
	if len(cfg.Pairs) == 0 {
		faults = append(faults, errors.New("no certificate is configured"))
	}
	for _, p := range cfg.Pairs {
		s.pairs = append(s.pairs, &pair{Pair: p})
	}
	if cfg.Ports != nil {
		s.ports = &pair{Pair: *cfg.Ports, wildcard: true}
		s.pairs = append(s.pairs, s.ports)
	}
	for _, p := range s.pairs {
		if _, err := p.read(); err != nil {
			faults = append(faults, err)
		}
	}
	if s.min, s.max, err = versions(cfg.Versions); err != nil {
		faults = append(faults, err)
	}
	if s.suites, warnings, err = suites(cfg.Ciphers); err != nil {
		faults = append(faults, err)
	}
	return s, warnings, errors.Join(faults...)
}

// read loads the files if they have changed and match.
func (p *pair) read() (changed bool, err error) {
	cert, key, err := p.get()
	if err != nil || cert == nil {
		return false, err
	}
	if old := p.now.Load(); old != nil && bytes.Equal(old.certPEM, cert) && bytes.Equal(old.keyPEM, key) {
		return false, nil
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return false, fmt.Errorf("use %s with its key %s: %w", p, p.Key, err)
	}
	// Only the first certificate was parsed. Clients refuse a chain if they can't parse
	// all of it.
	for i, der := range pair.Certificate {
		if _, err := x509.ParseCertificate(der); err != nil {
			return false, fmt.Errorf("use %s: certificate %d of the chain: %w", p, i+1, err)
		}
	}
	if p.wildcard && !slices.ContainsFunc(pair.Leaf.DNSNames, func(name string) bool { return strings.HasPrefix(name, "*.") }) {
		return false, fmt.Errorf("%s is not a wildcard certificate: the addresses of ports need one for *.DOMAIN, but its names are %q", p, pair.Leaf.DNSNames)
	}
	p.now.Store(&loaded{cert: pair, certPEM: cert, keyPEM: key, names: strings.Join(pair.Leaf.DNSNames, " ")})
	return true, nil
}

// get returns the content of the files, or a newly issued pair. No certificate: nothing
// has changed.
func (p *pair) get() (cert, key []byte, err error) {
	if p.Issue != nil {
		var inUse *x509.Certificate
		if old := p.now.Load(); old != nil {
			inUse = old.cert.Leaf
		}
		return p.Issue(inUse)
	}
	if cert, err = os.ReadFile(p.Cert); err != nil {
		return nil, nil, fmt.Errorf("read the public certificate: %w", err)
	}
	if key, err = os.ReadFile(p.Key); err != nil {
		return nil, nil, fmt.Errorf("read the public certificate's key: %w", err)
	}
	return cert, key, nil
}

// TLS returns a server configuration. http.Server adds HTTP/2.
func (s *Source) TLS() *tls.Config {
	return &tls.Config{
		MinVersion:   s.min,
		MaxVersion:   s.max,
		CipherSuites: s.suites, // for TLS 1.2; those of 1.3 can't be configured
		GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &s.choose(hello.ServerName).now.Load().cert, nil
		},
	}
}

// choose returns the pair for a server name: the one with this domain, else that of
// the ports if it covers the name, else the first.
func (s *Source) choose(name string) *pair {
	for _, p := range slices.Backward(s.pairs) {
		if p.Domain != "" && strings.EqualFold(p.Domain, name) {
			return p
		}
	}
	if _, parent, _ := strings.Cut(name, "."); s.ports != nil && HasWildcard(s.ports.now.Load().cert.Leaf, parent) {
		return s.ports
	}
	return s.pairs[0]
}

// HasWildcard reports whether a certificate is for all names directly below a domain.
func HasWildcard(cert *x509.Certificate, domain string) bool {
	return slices.ContainsFunc(cert.DNSNames, func(name string) bool { return strings.EqualFold(name, "*."+domain) })
}

// PortsNotAfter returns when the certificate of Config.Ports expires, which must be set.
func (s *Source) PortsNotAfter() time.Time { return s.ports.now.Load().cert.Leaf.NotAfter }

// NotAfter returns when the first of the certificates of Config.Pairs expires.
func (s *Source) NotAfter() time.Time {
	first := s.pairs[0].now.Load().cert.Leaf.NotAfter
	for _, p := range s.pairs[1:] {
		if end := p.now.Load().cert.Leaf.NotAfter; p != s.ports && end.Before(first) {
			first = end
		}
	}
	return first
}

// Run loads changed files until ctx ends. While certificate and key do not match, for
// example because they are being replaced, the last valid pair is used.
func (s *Source) Run(ctx context.Context, log *slog.Logger) error {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	var told string
	for {
		if err := wait.Signal(ctx, look.C); err != nil {
			return err
		}
		told = s.look(log, told)
	}
}

// look reads all pairs again. An error is logged only once.
func (s *Source) look(log *slog.Logger, told string) string {
	var faults []error
	for _, p := range s.pairs {
		changed, err := p.read()
		switch {
		case err != nil:
			faults = append(faults, err)
		case changed:
			n := p.now.Load()
			log.Info("public certificate loaded", "path", p.String(), "names", n.names, "expires", n.cert.Leaf.NotAfter)
		}
	}
	err := errors.Join(faults...)
	if err == nil {
		return ""
	}
	if text := err.Error(); text != told {
		log.Error("can't use the public certificate; the last valid one is still used", "err", err)
		return text
	}
	return told
}

// versions parses a list like "TLSv1.2 TLSv1.3".
func versions(names []string) (low, high uint16, err error) {
	if len(names) == 0 {
		return tls.VersionTLS12, tls.VersionTLS13, nil
	}
	var known []uint16
	for _, name := range split(names) {
		switch strings.ToLower(name) {
		case "tlsv1.2":
			known = append(known, tls.VersionTLS12)
		case "tlsv1.3":
			known = append(known, tls.VersionTLS13)
		case "sslv2", "sslv3", "tlsv1", "tlsv1.0", "tlsv1.1":
			return 0, 0, fmt.Errorf("TLS version %s is no longer secure: use TLSv1.2 and TLSv1.3", name)
		default:
			return 0, 0, fmt.Errorf("TLS version %q: want TLSv1.2 or TLSv1.3", name)
		}
	}
	if len(known) == 0 {
		return 0, 0, errors.New("no TLS version is configured: use TLSv1.2 and TLSv1.3")
	}
	return slices.Min(known), slices.Max(known), nil
}

// intermediate is Mozilla's list of TLS 1.2 suites, guideline 6.0, with OpenSSL's names.
// The suites of TLS 1.3 are always enabled.
var intermediate = []struct {
	name  string
	suite uint16
}{
	{"ECDHE-ECDSA-AES128-GCM-SHA256", tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256},
	{"ECDHE-RSA-AES128-GCM-SHA256", tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256},
	{"ECDHE-ECDSA-AES256-GCM-SHA384", tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384},
	{"ECDHE-RSA-AES256-GCM-SHA384", tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384},
	{"ECDHE-ECDSA-CHACHA20-POLY1305", tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256},
	{"ECDHE-RSA-CHACHA20-POLY1305", tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256},
}

// suites parses a list of cipher suites. Weak suites and those that Go does not support
// are ignored with a warning; other names are errors.
func suites(names []string) (ids []uint16, warnings []string, err error) {
	chosen := split(names)
	if len(chosen) == 0 {
		for _, known := range intermediate {
			ids = append(ids, known.suite)
		}
		return ids, nil, nil
	}
	for _, name := range chosen {
		switch id := suiteOf(name); {
		case id != 0 && !slices.Contains(ids, id):
			ids = append(ids, id)
		case id != 0, strings.HasPrefix(name, "TLS_AES_"), strings.HasPrefix(name, "TLS_CHACHA20_"):
			// TLS 1.3: always enabled
		case looksLikeSuite(name):
			warnings = append(warnings, fmt.Sprintf("cipher suite %s is weak or not supported, and ignored", name))
		default:
			return nil, nil, fmt.Errorf("cipher suite %q: want names like %s", name, intermediate[0].name)
		}
	}
	if !slices.Contains(ids, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256) && !slices.Contains(ids, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256) {
		return nil, warnings, fmt.Errorf("cipher suites: HTTP/2 requires %s or %s", intermediate[0].name, intermediate[1].name)
	}
	return ids, warnings, nil
}

func suiteOf(name string) uint16 {
	for _, known := range intermediate {
		if known.name == name || tls.CipherSuiteName(known.suite) == name {
			return known.suite
		}
	}
	return 0
}

// looksLikeSuite distinguishes OpenSSL's suite names and exclusions from typing errors.
func looksLikeSuite(name string) bool {
	return strings.HasPrefix(name, "!") || strings.Count(name, "-") >= 1 && strings.ToUpper(name) == name
}

// split splits lists with any of OpenSSL's separators.
func split(list []string) []string {
	return strings.FieldsFunc(strings.Join(list, " "), func(r rune) bool { return r == ' ' || r == ':' || r == ',' })
}
