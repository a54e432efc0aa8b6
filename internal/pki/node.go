package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"
)

// Node is a node's certificate with its trusted authority. The certificate can be
// replaced by a newer one at any time. A Node is safe for concurrent use.
type Node struct {
	identity Identity
	caPEM    []byte
	keyPEM   []byte
	cert     atomic.Pointer[tls.Certificate]
	roots    *x509.CertPool
	guard    guard
}

// LoadNode reads the PEM files of the cluster's authority and of a node's certificate and
// key. It returns an error if the authority did not sign the certificate or it has no
// identity of the cluster. An expired certificate is accepted, so that the node can
// report this (see Expires); peers refuse it.
func LoadNode(caFile, certFile, keyFile string) (*Node, error) {
	caPEM, err := os.ReadFile(caFile)
	if err != nil {
		return nil, fmt.Errorf("read the cluster's CA: %w", err)
	}
	certPEM, err := os.ReadFile(certFile)
	if err != nil {
		return nil, fmt.Errorf("read the node's certificate: %w", err)
	}
	keyPEM, err := os.ReadFile(keyFile)
	if err != nil {
		return nil, fmt.Errorf("read the node's key: %w", err)
	}
	n, err := NewNode(caPEM, certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("use %s with %s: %w", certFile, caFile, err)
	}
	return n, nil
}

// NewNode is like LoadNode, for data in memory.
func NewNode(caPEM, certPEM, keyPEM []byte) (*Node, error) {
	ca, err := parseCert(caPEM)
	if err != nil {
		return nil, fmt.Errorf("parse the CA's certificate: %w", err)
	}
	cluster, err := clusterOf(ca)
	if err != nil {
		return nil, err
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, fmt.Errorf("pair the certificate with its key: %w", err)
	}
	n := &Node{caPEM: caPEM, keyPEM: keyPEM, roots: x509.NewCertPool()}
	n.cert.Store(&cert)
	n.roots.AddCert(ca)
	if n.identity, err = identityIn(cert.Leaf); err != nil {
		return nil, err
	}
	if n.identity.Cluster != cluster {
		return nil, fmt.Errorf("the certificate of %s is not for cluster %s", n.identity, cluster)
	}
	// The chain is verified for a moment when both are valid, because an expired
	// certificate is accepted here.
	at := cert.Leaf.NotBefore
	if at.Before(ca.NotBefore) {
		at = ca.NotBefore
	}
	if err := n.verifyChain([]*x509.Certificate{cert.Leaf}, x509.ExtKeyUsageClientAuth, at); err != nil {
		return nil, err
	}
	return n, nil
}

// IdentityInFile returns the identity in a certificate file. It verifies nothing.
func IdentityInFile(certFile string) (Identity, error) {
	text, err := os.ReadFile(certFile)
	if err != nil {
		return Identity{}, fmt.Errorf("read the node's certificate: %w", err)
	}
	cert, err := parseCert(text)
	if err != nil {
		return Identity{}, fmt.Errorf("read %s: %w", certFile, err)
	}
	return identityIn(cert)
}

// Identity returns this node's identity.
func (n *Node) Identity() Identity { return n.identity }

// Expires returns when this node's certificate expires.
func (n *Node) Expires() time.Time { return n.cert.Load().Leaf.NotAfter }

// RenewAt returns when the certificate should be renewed: after two thirds of its
// lifetime.
func (n *Node) RenewAt() time.Time { return RenewAt(n.cert.Load().Leaf) }

// RenewAt is like Node.RenewAt, for any certificate.
func RenewAt(cert *x509.Certificate) time.Time {
	return cert.NotAfter.Add(-cert.NotAfter.Sub(cert.NotBefore) / 3)
}

// Request returns a request for the next certificate. It uses the same key, so that only
// one file changes and certificate and key always match.
func (n *Node) Request() (requestPEM []byte, err error) {
	key, ok := n.cert.Load().PrivateKey.(crypto.Signer)
	if !ok {
		return nil, errors.New("the node's key can't sign")
	}
	return requestFor(key)
}

// Replace uses a newer certificate with the same identity and key for new connections.
func (n *Node) Replace(certPEM []byte) error {
	next, err := n.successor(certPEM)
	if err != nil {
		return err
	}
	n.cert.Store(next)
	return nil
}

// ReplaceIfBetter is like Replace, but for a certificate that may be older than the
// current one. A valid certificate is preferred to an invalid one, then a newer to an
// older one. It returns an error, and changes nothing, if the certificate has another
// identity or key or is not signed by the authority.
func (n *Node) ReplaceIfBetter(certPEM []byte, now time.Time) error {
	next, err := n.successor(certPEM)
	if err != nil {
		return err
	}
	if better(next.Leaf, n.cert.Load().Leaf, now) {
		n.cert.Store(next)
	}
	return nil
}

// successor parses another certificate with the same identity and key.
func (n *Node) successor(certPEM []byte) (*tls.Certificate, error) {
	next, err := NewNode(n.caPEM, certPEM, n.keyPEM)
	if err != nil {
		return nil, err
	}
	if next.identity != n.identity {
		return nil, fmt.Errorf("replace the certificate of %s: the new one is for %s", n.identity, next.identity)
	}
	return next.cert.Load(), nil
}

// ServerTLS returns a server configuration that accepts only clients with a valid
// certificate of this cluster and one of the roles; without roles, none. With TLS 1.3 a
// client learns at its first read that it was refused, not in its handshake.
func (n *Node) ServerTLS(roles ...Role) *tls.Config {
	config := &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.cert.Load(), nil },
		ClientAuth:     tls.RequireAnyClientCert, // verified below
		// Resuming a session would skip the verification.
		SessionTicketsDisabled: true,
		VerifyConnection:       n.verifier(x509.ExtKeyUsageClientAuth, roles),
	}
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		own := config.Clone()
		own.GetConfigForClient = nil
		// gRPC sets NextProtos only in its clone of the configuration. Without this, the
		// client's protocol would not be negotiated.
		if len(own.NextProtos) == 0 && slices.Contains(hello.SupportedProtos, "h2") {
			own.NextProtos = []string{"h2"}
		}
		own.VerifyConnection = func(state tls.ConnectionState) error {
			if err := config.VerifyConnection(state); err != nil {
				return err
			}
			return n.guard.admit(hello.Conn, state.PeerCertificates[0])
		}
		return own, nil
	}
	return config
}

// ClientTLS returns a client configuration that accepts only servers with a valid
// certificate of this cluster and one of the roles; without roles, none. The server's
// host name is ignored.
func (n *Node) ClientTLS(roles ...Role) *tls.Config {
	return &tls.Config{
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return n.cert.Load(), nil },
		// This disables only the standard verification with host names and the system's
		// authorities. VerifyConnection verifies the certificate.
		InsecureSkipVerify: true,
		VerifyConnection:   n.verifier(x509.ExtKeyUsageServerAuth, roles),
	}
}

func (n *Node) verifier(usage x509.ExtKeyUsage, roles []Role) func(tls.ConnectionState) error {
	roles = slices.Clone(roles)
	return func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return errors.New("the peer has no certificate")
		}
		if err := n.verifyChain(state.PeerCertificates, usage, time.Now()); err != nil {
			return err
		}
		if n.guard.refuses(state.PeerCertificates[0]) {
			return fmt.Errorf("%w: %q", ErrRevoked, state.PeerCertificates[0].Subject.CommonName)
		}
		id, err := IdentityOf(state)
		if err != nil {
			return err
		}
		if id.Cluster != n.identity.Cluster {
			return fmt.Errorf("%s belongs to another cluster than %s", id, n.identity)
		}
		if !slices.Contains(roles, id.Role) {
			return fmt.Errorf("%s may not do this: want a role of %v", id, roles)
		}
		return nil
	}
}

// verifyChain accepts only certificates that the authority signed directly. Intermediate
// certificates from the peer are ignored.
func (n *Node) verifyChain(certs []*x509.Certificate, usage x509.ExtKeyUsage, at time.Time) error {
	_, err := certs[0].Verify(x509.VerifyOptions{
		Roots:       n.roots,
		CurrentTime: at,
		KeyUsages:   []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return fmt.Errorf("verify the certificate of %q: %w", certs[0].Subject.CommonName, err)
	}
	return nil
}

// Soon is the time before the expiry of a certificate when warnings start. A certificate
// that the node renews itself should have been renewed 3 days earlier.
const Soon = 7 * 24 * time.Hour

// Ending returns a warning with a remedy if a node's certificate has expired or will
// within Soon, else "". name is the node's name for people.
func Ending(who Identity, name string, end, now time.Time) string {
	node := string(who.Role) + " node " + name
	if name == "" {
		node = string(who.Role) + " node " + who.ID
	}
	replace := fmt.Sprintf("replace its certificate and key (ecsctl ca issue --role %s --id %s --dir CA_DIRECTORY OUT) and restart it", who.Role, who.ID)
	date := end.UTC().Format(time.RFC3339)
	switch left := end.Sub(now); {
	case left <= 0:
		return fmt.Sprintf("the certificate of %s expired at %s, and other nodes refuse it: %s", node, date, replace)
	case left <= Soon:
		return fmt.Sprintf("the certificate of %s expires at %s and has not been renewed yet: a control node with --ca-key renews it, or %s", node, date, replace)
	}
	return ""
}

// better reports whether a certificate is better than another one of the same node: valid
// ones are better than invalid ones, then newer ones than older ones.
func better(a, b *x509.Certificate, now time.Time) bool {
	valid := func(c *x509.Certificate) bool { return !now.Before(c.NotBefore) && now.Before(c.NotAfter) }
	if valid(a) != valid(b) {
		return valid(a)
	}
	return a.NotBefore.After(b.NotBefore)
}
