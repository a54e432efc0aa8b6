package devcluster

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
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
	domain, err := portdomain.Parse(cmp.Or(c.Settings.value(c.Nodes[0], "port_domain"), tlsPortDomain))
	if err != nil {
		return fmt.Errorf("the setting port_domain: %w", err)
	}
	cert, key, err := ca.IssuePublic([]string{"127.0.0.1", "localhost", "*." + domain.Name}, time.Now(), certLifetime)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(c.path(APICert), cert, 0o600), os.WriteFile(c.path(APIKey), key, 0o600))
}

// checkOwnCert returns an error if clients would refuse the user's own certificate at the cluster's endpoints.
func checkOwnCert(cert, key string) error {
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		return fmt.Errorf("read control.tls_cert and control.tls_key: %w", err)
	}
	if pair.Leaf.VerifyHostname("127.0.0.1") != nil {
		return fmt.Errorf("the certificate %s is not valid for 127.0.0.1, at which clients reach the cluster; issue it for that address too", cert)
	}
	return nil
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
