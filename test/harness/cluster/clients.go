package cluster

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ecs/ops/devcluster"
	"ecs/proto/api"
)

// Variables returns the variables with which ecsctl, the Python client, curl and Node.js use the cluster.
// SSL_CERT_FILE is not among them, because it would hide that one of our clients ignores ECS_CA_CERT.
func (c *Cluster) Variables() []string {
	return []string{"ECS_ENDPOINT=" + strings.Join(c.Endpoints, ","), "ECS_KEY=" + c.Key, "ECS_SECRET=" + c.Secret,
		"ECS_CA_CERT=" + c.CACert, "CURL_CA_BUNDLE=" + c.CACert, "NODE_EXTRA_CA_CERTS=" + c.CACert}
}

// Env returns the test's environment with Variables.
func (c *Cluster) Env() []string { return append(os.Environ(), c.Variables()...) }

// Command returns a command that runs ecsctl for the cluster.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(Binaries, "ecsctl"), args...)
	cmd.Env = c.Env()
	return cmd
}

// Roots returns the authority in CACert, or nil for a cluster without TLS.
func (c *Cluster) Roots() *x509.CertPool { return (&devcluster.Status{CACert: c.CACert}).Roots() }

// Client returns a Go client of the cluster, which is closed at the end of the test.
func (c *Cluster) Client(t *testing.T, options ...api.Option) *api.Client {
	t.Helper()
	client, err := api.New(c.Endpoints, c.Key, c.Secret, append([]api.Option{api.WithRoots(c.Roots())}, options...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// Certificate returns the certificate and the key of the API. The cluster must have TLS.
func (c *Cluster) Certificate(t *testing.T) tls.Certificate {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(c.Dir, devcluster.APICert), filepath.Join(c.Dir, devcluster.APIKey))
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// Proxy returns a proxy to the first control node, which the test can change and pass to Serve.
func (c *Cluster) Proxy() *httputil.ReverseProxy {
	scheme, host, _ := strings.Cut(c.Endpoints[0], "://")
	return &httputil.ReverseProxy{Transport: c.HTTP.Transport, Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = scheme, host }}
}

// Serve runs a server with the protocols and the certificate of the cluster's API until the end of the test.
func (c *Cluster) Serve(t *testing.T, handler http.Handler) *httptest.Server {
	t.Helper()
	server := httptest.NewUnstartedServer(handler)
	t.Cleanup(server.Close)
	if c.CACert == "" {
		server.Start()
		return server
	}
	server.TLS = &tls.Config{Certificates: []tls.Certificate{c.Certificate(t)}, NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	return server
}
