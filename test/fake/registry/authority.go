package registry

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"testing"
	"time"
)

// Authority is a certificate authority that nobody trusts, like that of a company's own
// registry.
type Authority struct {
	PEM  []byte // its certificate, as in a file ca.crt
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// NewAuthority makes an authority with a new key.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{cert: &x509.Certificate{Subject: pkix.Name{CommonName: "authority " + rand.Text()},
		NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}}
	a.PEM, a.key = a.sign(t, a.cert)
	return a
}

// Issue returns the certificate and the key, as PEM, of a server or client with that name or
// address, and with any further names. The certificate is valid until end.
func (a *Authority) Issue(t testing.TB, host string, end time.Time, names ...string) (cert, key []byte) {
	t.Helper()
	template := &x509.Certificate{Subject: pkix.Name{CommonName: host}, DNSNames: names, NotAfter: end, KeyUsage: x509.KeyUsageDigitalSignature}
	if ip := net.ParseIP(host); ip != nil {
		template.IPAddresses = []net.IP{ip}
	} else {
		template.DNSNames = append([]string{host}, names...)
	}
	cert, private := a.sign(t, template)
	der, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return cert, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

// Server returns the settings of a server with a certificate from Issue. With ClientAuth set
// they accept the clients of this authority.
func (a *Authority) Server(t testing.TB, host string, end time.Time) *tls.Config {
	t.Helper()
	pair, err := tls.X509KeyPair(a.Issue(t, host, end))
	if err != nil {
		t.Fatal(err)
	}
	clients := x509.NewCertPool()
	clients.AppendCertsFromPEM(a.PEM)
	return &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: clients}
}

// sign makes a key and its certificate. The first one that an authority makes is its own.
func (a *Authority) sign(t testing.TB, template *x509.Certificate) ([]byte, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	signer := a.key
	if signer == nil {
		signer = key
	}
	template.NotBefore = time.Now().Add(-24 * time.Hour)
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), key
}
