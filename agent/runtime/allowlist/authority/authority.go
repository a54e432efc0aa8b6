// Package authority makes the TLS certificates with which an agent poses as a server to a task's programs. The agent
// does this to decrypt the task's HTTPS requests to certain hosts and add secret headers to them.
//
// Each such task has its own certificate authority (CA), which only the task's container trusts. The leader derives a
// secret for the task and sends it to the agent, which computes the CA from it. The CA therefore need not be stored,
// and is the same after a restart of the agent or on another node.
package authority

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	// validity is how long a host's certificate stays valid after its creation. The certificate is backdated by the
	// same time, so that a program whose clock is behind accepts it. It is replaced when half of its validity has
	// passed.
	validity = 7 * 24 * time.Hour
	// maxCachedCerts is how many host certificates are cached for one task.
	maxCachedCerts = 128
)

// Authority is the certificate authority of one task. It is safe for concurrent use.
type Authority struct {
	key, hostKey *ecdsa.PrivateKey
	cert         *x509.Certificate
	issued       *lru.Cache[string, *tls.Certificate]
}

// New derives a certificate authority from a secret. Later releases must derive the same key, subject and key
// identifier from the same secret. Containers keep running while the agent is upgraded, and they trust only the CA
// certificate that the old agent gave them.
func New(secret []byte) (a *Authority, err error) {
	scalar := sha256.Sum256(secret)
	// Clearing the top bit keeps the number below the order of the P-256 curve, as a private key must be.
	scalar[0] &= 0x7f
	a = &Authority{}
	a.issued, _ = lru.New[string, *tls.Certificate](maxCachedCerts) // lru.New fails only for a size of 0.
	a.key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:])
	if err != nil {
		return nil, fmt.Errorf("derive the key of the task's authority: %w", err)
	}
	a.hostKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("make a key for the task's hosts: %w", err)
	}
	public, _ := a.key.PublicKey.Bytes() // Bytes cannot fail, because the key is valid.
	id := sha256.Sum256(public)          // Python 3.13 refuses a CA certificate without a key identifier.
	a.cert = &x509.Certificate{
		Subject: pkix.Name{
			Organization: []string{"ECS"},
			CommonName:   fmt.Sprintf("ECS task authority %x", id[:8]),
		},
		SubjectKeyId:          id[:20],
		NotBefore:             time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA:                  true,
		BasicConstraintsValid: true,
		MaxPathLenZero:        true,
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	a.cert, err = a.sign(a.cert, a.key)
	if err != nil {
		return nil, fmt.Errorf("make the certificate of the task's authority: %w", err)
	}
	return a, nil
}

func (a *Authority) sign(template *x509.Certificate, of *ecdsa.PrivateKey) (*x509.Certificate, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, of.Public(), a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// PEM returns the certificate of the authority itself, in PEM format.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.cert.Raw})
}

// For returns a certificate for one host name. The certificate lists no other name, so that no client reuses the
// connection for requests to another host.
func (a *Authority) For(name string) (*tls.Certificate, error) {
	if cert, ok := a.issued.Get(name); ok && time.Until(cert.Leaf.NotAfter) > validity/2 {
		return cert, nil
	}
	template := &x509.Certificate{
		Subject:               pkix.Name{Organization: []string{"ECS"}},
		DNSNames:              []string{name},
		NotBefore:             time.Now().Add(-validity),
		NotAfter:              time.Now().Add(validity),
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageDigitalSignature,
		ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	leaf, err := a.sign(template, a.hostKey)
	if err != nil {
		return nil, fmt.Errorf("make a certificate for %s: %w", name, err)
	}
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: a.hostKey, Leaf: leaf}
	a.issued.Add(name, cert)
	return cert, nil
}
