// Package pki creates and verifies the certificates with which the nodes of a cluster
// identify each other: the cluster's own certificate authority, node certificates with
// cluster, role and id, and TLS configurations that accept only these.
//
// It trusts only the cluster's authority, not the system's, and ignores host names,
// because nodes may change their addresses.
package pki

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"time"
)

const (
	caLifetime = 10 * 365 * 24 * time.Hour
	// clockSkew is how far the clock of a verifying node may be behind.
	clockSkew = 10 * time.Minute

	// closedByDefault is in the subject of a new authority. Without it, an agent of release 1.4.0 or 1.5.0 that joins
	// the cluster would leave private networks open to tasks.
	closedByDefault = "closed by default"

	certBlock = "CERTIFICATE"
	keyBlock  = "PRIVATE KEY"
)

// CA is a cluster's certificate authority. It is safe for concurrent use.
type CA struct {
	cluster string
	cert    *x509.Certificate
	key     crypto.Signer
	certPEM []byte
	keyPEM  []byte
}

// NewCA creates the authority of a new cluster, valid for ten years from now.
func NewCA(cluster string, now time.Time) (*CA, error) {
	if !validName(cluster) {
		return nil, fmt.Errorf("cluster name %q: want 1 to %d letters, digits, '.', '_' or '-'", cluster, maxNameSize)
	}
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          serial(),
		Subject:               pkix.Name{CommonName: "ECS cluster " + cluster, OrganizationalUnit: []string{closedByDefault}},
		URIs:                  []*url.URL{{Scheme: scheme, Host: cluster}},
		NotBefore:             now.Add(-clockSkew),
		NotAfter:              now.Add(caLifetime),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true,
		IsCA:                  true,
		MaxPathLenZero:        true, // it signs certificates of nodes, but no other authorities
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return nil, fmt.Errorf("sign the CA certificate of %s: %w", cluster, err)
	}
	return LoadCA(pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: der}), keyPEM)
}

// LoadCA reads the output of CertPEM and KeyPEM. It returns an error if the key belongs to
// another certificate, or if nodes would refuse the certificates that the authority signs.
func LoadCA(certPEM, keyPEM []byte) (*CA, error) {
	cert, err := parseCert(certPEM)
	if err != nil {
		return nil, fmt.Errorf("read the CA's certificate: %w", err)
	}
	cluster, err := clusterOf(cert)
	if err != nil {
		return nil, err
	}
	key, err := parseKey(keyPEM)
	if err != nil {
		return nil, fmt.Errorf("read the CA's key: %w", err)
	}
	if !publicKeysEqual(cert.PublicKey, key.Public()) {
		return nil, errors.New("the CA's key does not belong to its certificate")
	}
	ca := &CA{cluster: cluster, cert: cert, key: key, certPEM: certPEM, keyPEM: keyPEM}
	if err := ca.probe(); err != nil {
		return nil, fmt.Errorf("the CA's certificate is damaged; replace it with the ca.crt of another node: %w", err)
	}
	return ca, nil
}

// probe signs a certificate and verifies it as a node does, because x509.ParseCertificate
// accepts certificates that Verify refuses, such as those with unknown critical extensions.
// It uses the start of the authority's lifetime, so the clock does not affect the result.
func (ca *CA) probe() error {
	cert, key, err := ca.Issue(Identity{ca.cluster, RoleAgent, "probe"}, nil, ca.cert.NotBefore, time.Hour)
	if err != nil {
		return err
	}
	_, err = NewNode(ca.certPEM, cert, key)
	return err
}

// clusterOf returns the cluster of an authority's certificate.
func clusterOf(ca *x509.Certificate) (string, error) {
	if !ca.IsCA || len(ca.URIs) != 1 || ca.URIs[0].Scheme != scheme || !validName(ca.URIs[0].Host) {
		return "", fmt.Errorf("the certificate of %q is not the certificate of an ECS cluster's CA", ca.Subject.CommonName)
	}
	return ca.URIs[0].Host, nil
}

// Cluster returns the name of the authority's cluster.
func (ca *CA) Cluster() string { return ca.cluster }

// CertPEM returns the certificate, which every node needs.
func (ca *CA) CertPEM() []byte { return ca.certPEM }

// KeyPEM returns the private key, PKCS #8. Its holder controls the whole cluster.
func (ca *CA) KeyPEM() []byte { return ca.keyPEM }

// Issue creates a key and a certificate for id. It is valid for clients and servers for
// ttl from now, but not longer than the authority. hosts are host names and IP addresses
// for tools that check them; nodes do not.
func (ca *CA) Issue(id Identity, hosts []string, now time.Time, ttl time.Duration) (certPEM, keyPEM []byte, err error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, nil, err
	}
	certPEM, err = ca.certify(id, key.Public(), hosts, now, ttl)
	return certPEM, keyPEM, err
}

// certify signs a certificate for id and a public key.
func (ca *CA) certify(id Identity, public crypto.PublicKey, hosts []string, now time.Time, ttl time.Duration) ([]byte, error) {
	if err := id.Validate(); err != nil {
		return nil, err
	}
	if id.Cluster != ca.cluster {
		return nil, fmt.Errorf("issue a certificate for %s: the CA belongs to cluster %s", id, ca.cluster)
	}
	cert, err := ca.sign(&x509.Certificate{
		Subject:     pkix.Name{CommonName: id.ID, OrganizationalUnit: []string{string(id.Role)}},
		URIs:        []*url.URL{id.uri()},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth},
	}, public, hosts, now, ttl)
	if err != nil {
		return nil, fmt.Errorf("sign a certificate for %s: %w", id, err)
	}
	return cert, nil
}

// sign completes and signs a template with subject, URIs and usages.
func (ca *CA) sign(template *x509.Certificate, public crypto.PublicKey, hosts []string, now time.Time, ttl time.Duration) ([]byte, error) {
	template.SerialNumber = serial()
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.NotBefore, template.NotAfter = now.Add(-clockSkew), now.Add(ttl)
	if template.NotAfter.After(ca.cert.NotAfter) {
		template.NotAfter = ca.cert.NotAfter
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, public, ca.key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{Type: certBlock, Bytes: der}), nil
}

// strong returns an error for public keys that are weaker than those of nodes.
func strong(key crypto.PublicKey) error {
	switch k := key.(type) {
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P256() || k.Curve == elliptic.P384() {
			return nil
		}
	case ed25519.PublicKey:
		return nil
	}
	return errWeakKey
}

func newKey() (crypto.Signer, []byte, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate a key: %w", err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, fmt.Errorf("encode a key: %w", err)
	}
	return key, pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: der}), nil
}

// serial returns 127 random bits, as RFC 5280 requires: positive, and unique without a
// stored counter.
func serial() *big.Int {
	raw := make([]byte, 16)
	rand.Read(raw) // never fails, see its documentation
	raw[0] &= 0x7f
	raw[15] |= 1 // never zero
	return new(big.Int).SetBytes(raw)
}

// parseCert returns the first certificate. Like tls.X509KeyPair, it skips other blocks.
func parseCert(data []byte) (*x509.Certificate, error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == certBlock {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, fmt.Errorf("want a PEM block %s", certBlock)
}

func parseKey(data []byte) (crypto.Signer, error) {
	block, _ := pem.Decode(data)
	if block == nil || block.Type != keyBlock {
		return nil, fmt.Errorf("want a PEM block %s", keyBlock)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("a %T can't sign", key)
	}
	return signer, nil
}

func publicKeysEqual(a, b crypto.PublicKey) bool {
	key, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && key.Equal(b)
}
