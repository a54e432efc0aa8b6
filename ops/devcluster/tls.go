package devcluster

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"os"
	"time"

	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/portdomain"
)

// APICert and APIKey are the files, in the directory of a cluster with TLS, with which its control nodes serve the HTTP API.
const (
	APICert = "tls.crt"
	APIKey  = "tls.key"
)

// tlsPortDomain has a second label, because curl and browsers accept no certificate for *.localhost.
const tlsPortDomain = "ecs." + portdomain.Local

// writeAPICert issues the certificate of the HTTP API. Control nodes that listen only on loopback sign none themselves.
func (c *cluster) writeAPICert(ca *pki.CA) error {
	cert, key, err := ca.IssuePublic([]string{"127.0.0.1", "localhost", "*." + tlsPortDomain}, time.Now(), certLifetime)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(c.path(APICert), cert, 0o600), os.WriteFile(c.path(APIKey), key, 0o600))
}

// caCert returns the value for Status.CACert.
func (c *cluster) caCert() string {
	if !c.TLS || c.Settings.of(roleControl)["tls_cert"] != nil {
		return ""
	}
	return c.path(clusterfiles.CACert)
}

// api returns the access to the cluster's nodes. It asks for the certificate of the cluster's own
// authority, which control nodes have even if the user has given them another one for clients.
func (c *cluster) api() clusterAPI {
	a := clusterAPI{nodes: c.Nodes, key: c.Key, secret: c.Secret, scheme: "http://", transport: &http.Transport{DisableKeepAlives: true}}
	if c.TLS {
		a.scheme = "https://"
		a.transport.TLSClientConfig = &tls.Config{RootCAs: readRoots(c.path(clusterfiles.CACert)), ServerName: pki.ControlName}
	}
	return a
}

// Roots returns the authority in CACert, or nil if the cluster has none.
func (s *Status) Roots() *x509.CertPool {
	if s.CACert == "" {
		return nil
	}
	return readRoots(s.CACert)
}

// readRoots returns an empty pool if the file is missing, as it is in a cluster that is half removed. No server is trusted then.
func readRoots(file string) *x509.CertPool {
	roots := x509.NewCertPool()
	if text, err := os.ReadFile(file); err == nil {
		roots.AppendCertsFromPEM(text)
	}
	return roots
}
