package authority

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"slices"
	"sync"
)

const certificateBlock = "CERTIFICATE"

// systemFiles are the files in which Debian, Fedora, openSUSE and Alpine keep their root certificates.
var systemFiles = []string{
	"/etc/ssl/certs/ca-certificates.crt",
	"/etc/pki/tls/certs/ca-bundle.crt",
	"/etc/ssl/ca-bundle.pem",
	"/etc/ssl/cert.pem",
}

// Roots holds the root certificates that a node trusts. The agent uses them to verify a server before it adds secret
// headers to a task's requests to that server. Tasks also get a copy, so that their programs can verify the servers
// whose TLS connections the agent does not decrypt.
type Roots struct {
	PEM  []byte
	Pool func() *x509.CertPool
}

// LoadRoots returns the root certificates of this machine, plus the certificates in extraPEM. It returns nil if there
// are no certificates at all.
func LoadRoots(extraPEM []byte) *Roots {
	var all []byte
	for _, path := range slices.Concat([]string{os.Getenv("SSL_CERT_FILE")}, systemFiles) {
		text, _ := os.ReadFile(path) // An error is normal, because a machine has only some of these files.
		all = Certificates(text)
		if len(all) > 0 {
			break
		}
	}
	all = append(all, Certificates(extraPEM)...)
	if len(all) == 0 {
		return nil
	}
	// The pool is built on first use, because most nodes never need it.
	lazyPool := sync.OnceValue(func() *x509.CertPool {
		pool := x509.NewCertPool()
		pool.AppendCertsFromPEM(all)
		return pool
	})
	return &Roots{PEM: all, Pool: lazyPool}
}

// Certificates returns only the certificates from a PEM text, again in PEM format. It drops everything else, because
// the text may also contain a private key.
func Certificates(text []byte) (only []byte) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == certificateBlock {
			only = append(only, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: block.Bytes})...)
		}
	}
	return only
}
