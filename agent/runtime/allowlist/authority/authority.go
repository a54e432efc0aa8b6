// Package authority makes the certificates with which an agent stands between a task and the hosts that get added headers.
//
// Each such task has a certificate authority of its own, which only its container trusts. The authority follows from a key that
// the leader derives and sends, so it is stored nowhere, and stays the same after a restart of the agent or on another node.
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
	// A host's certificate is valid from validFor before it is made until validFor after that. It is replaced after validFor/2.
	validFor = 7 * 24 * time.Hour
	// keptHosts is how many certificates of one task are kept.
	keptHosts = 128
)

// Authority issues the certificates of one task. It is safe for concurrent use.
type Authority struct {
	key, hostKey *ecdsa.PrivateKey
	cert         *x509.Certificate
	issued       *lru.Cache[string, *tls.Certificate]
}

// New returns the authority for a secret. Running containers have its certificate, so later releases must derive the same
// key, subject and key identifier.
func New(secret []byte) (a *Authority, err error) {
	scalar := sha256.Sum256(secret)
	scalar[0] &= 0x7f // it must be less than the order of the curve
	a = &Authority{}
	a.issued, _ = lru.New[string, *tls.Certificate](keptHosts) // it fails only for a size of 0
	if a.key, err = ecdsa.ParseRawPrivateKey(elliptic.P256(), scalar[:]); err != nil {
		return nil, fmt.Errorf("derive the key of the task's authority: %w", err)
	}
	if a.hostKey, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader); err != nil {
		return nil, fmt.Errorf("make a key for the task's hosts: %w", err)
	}
	public, _ := a.key.PublicKey.Bytes() // the key is valid
	id := sha256.Sum256(public)          // Python 3.13 refuses an authority without an identifier
	a.cert = &x509.Certificate{Subject: pkix.Name{Organization: []string{"ECS"}, CommonName: fmt.Sprintf("ECS task authority %x", id[:8])},
		SubjectKeyId: id[:20], NotBefore: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC), NotAfter: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	if a.cert, err = a.sign(a.cert, a.key); err != nil {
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

// PEM returns the authority's certificate.
func (a *Authority) PEM() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: a.cert.Raw})
}

// For returns a certificate for one host name. It has no other name, so that no client sends another host's requests over its connection.
func (a *Authority) For(name string) (*tls.Certificate, error) {
	if cert, ok := a.issued.Get(name); ok && time.Until(cert.Leaf.NotAfter) > validFor/2 {
		return cert, nil
	}
	leaf, err := a.sign(&x509.Certificate{Subject: pkix.Name{Organization: []string{"ECS"}}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-validFor), NotAfter: time.Now().Add(validFor), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}}, a.hostKey)
	if err != nil {
		return nil, fmt.Errorf("make a certificate for %s: %w", name, err)
	}
	cert := &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: a.hostKey, Leaf: leaf}
	a.issued.Add(name, cert)
	return cert, nil
}
