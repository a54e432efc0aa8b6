package authority

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"slices"
	"sync"
)

const certificateBlock = "CERTIFICATE"

// systemFiles are where Debian, Fedora, openSUSE and Alpine keep their roots.
var systemFiles = []string{"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"}

// Roots are the authorities with which a node verifies the servers that get added headers. Tasks get them too, for all other servers.
type Roots struct {
	PEM  []byte
	Pool func() *x509.CertPool
}

// LoadRoots returns the roots of this machine together with more certificates in PEM, or nil if there are none at all.
func LoadRoots(more []byte) *Roots {
	var all []byte
	for _, path := range slices.Concat([]string{os.Getenv("SSL_CERT_FILE")}, systemFiles) {
		text, _ := os.ReadFile(path) // a machine has only some of them
		if all = Certificates(text); len(all) > 0 {
			break
		}
	}
	if all = append(all, Certificates(more)...); len(all) == 0 {
		return nil
	}
	return &Roots{PEM: all, Pool: sync.OnceValue(func() *x509.CertPool { // most nodes never need it
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(all)
		return pool
	})}
}

// Certificates returns the certificates in a text as PEM. It drops all else, because the text may also have a private key.
func Certificates(text []byte) (only []byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == certificateBlock {
			only = append(only, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: block.Bytes})...)
		}
	}
	return only
}
