package doctor

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki"
	"ecs/proto/api"
)

// serve starts a server and returns its address. Without a configuration it has no TLS.
func serve(t *testing.T, secure *tls.Config, h http.HandlerFunc) string {
	s := httptest.NewUnstartedServer(h)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if secure != nil {
		s.Listener = tls.NewListener(s.Listener, secure)
	}
	s.Start()
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// certified returns a configuration with a certificate of a new authority, which it adds to roots.
func certified(t *testing.T, roots *x509.CertPool, name string, left time.Duration) *tls.Config {
	t.Helper()
	issued := time.Now().Add(-time.Hour)
	ca, err := pki.NewCA("test", issued)
	if err != nil {
		t.Fatal(err)
	}
	roots.AppendCertsFromPEM(ca.CertPEM())
	cert, key, issueErr := ca.IssuePublic([]string{name}, issued, time.Hour+left)
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		t.Fatal(issueErr, err)
	}
	return &tls.Config{Certificates: []tls.Certificate{pair}}
}

// network connects each of these addresses to a server of the test. It resolves no name.
func network(servers map[string]string) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		if _, parent, ok := strings.Cut(address, "."); ok {
			address = "*." + parent
		}
		switch {
		case servers[address] != "":
			return new(net.Dialer).DialContext(ctx, "tcp", servers[address])
		case strings.HasPrefix(address, "*.unknown."):
			return nil, &net.DNSError{Err: "no such host", Name: address}
		}
		return nil, errors.New("connection refused")
	}}
}

// clusterWith returns a client of a cluster with this port domain and the control nodes c1 and c2.
func clusterWith(t *testing.T, domain, apiDomain string) *api.Client {
	t.Helper()
	answers := map[string]any{
		"/v2/cluster":          api.Cluster{Members: []api.Member{{Name: "c1", HTTP: "c1:1"}, {Name: "c2", HTTP: "c2:1"}, {Name: "agent"}}},
		"/v2/cluster/settings": api.ClusterSettings{Settings: []api.ClusterSetting{{Name: "port_domain", Value: domain}, {Name: "api_domain", Value: apiDomain}}},
	}
	address := serve(t, nil, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(answers[r.URL.Path])
	})
	client, err := api.New([]string{"http://" + address}, "key", "secret")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func TestPortDomainCheck(t *testing.T) {
	const wildcard, long = "*.ports.test", 2 * pki.Soon
	roots := x509.NewCertPool()
	refuse := func(w http.ResponseWriter, _ *http.Request) { w.Header().Set(api.HeaderError, "unauthorized") }
	var (
		good      = serve(t, certified(t, roots, wildcard, long), refuse)
		apiOnly   = serve(t, certified(t, roots, "api.test", long), refuse)
		ending    = serve(t, certified(t, roots, wildcard, time.Hour), refuse)
		expired   = serve(t, certified(t, roots, wildcard, -time.Minute), refuse)
		untrusted = serve(t, certified(t, x509.NewCertPool(), wildcard, long), refuse)
		stranger  = serve(t, certified(t, roots, wildcard, long), http.NotFound)
		plain     = serve(t, nil, refuse)
	)
	for name, c := range map[string]struct {
		domain, apiDomain, apiHost string
		front, c1, c2              string
		severity                   Severity
		part                       string
	}{
		"no domain":               {domain: "localhost", severity: OK, part: "has none"},
		"all is well":             {front: good, c1: good, c2: good, severity: OK, part: "https://*.ports.test leads to ECS"},
		"a proxy ends TLS":        {front: good, c1: plain, c2: plain, severity: OK},
		"a proxy encrypts again":  {front: good, c1: apiOnly, c2: apiOnly, severity: OK},
		"a private node":          {front: good, c1: good, severity: Advice, part: "not checked: c2"},
		"one node was forgotten":  {front: good, c1: good, c2: apiOnly, severity: Fault, part: "at c2 is not for *.ports.test"},
		"no certificate":          {front: apiOnly, c1: apiOnly, c2: apiOnly, severity: Fault, part: "at c1, c2, https://*.ports.test is not for"},
		"it expires soon":         {front: good, c1: ending, c2: good, severity: Warning, part: "at c1 expires at"},
		"the proxy's has expired": {front: expired, c1: plain, c2: plain, severity: Fault, part: "expired at"},
		"an unknown authority":    {front: good, c1: good, c2: untrusted, severity: Fault, part: "at c2 is not trusted"},
		"no DNS record":           {domain: "unknown.test", c1: plain, c2: plain, severity: Fault, part: "do not resolve"},
		"a closed port":           {domain: "ports.test:444", front: good, c1: good, c2: good, severity: Fault, part: ":444 can't be reached"},
		"no TLS":                  {domain: "ports.test:443", front: plain, c1: plain, c2: plain, severity: Fault, part: "without TLS"},
		"another server":          {front: stranger, c1: good, c2: good, severity: Fault, part: "status 404"},
		"the site of api_domain":  {apiDomain: "api.ports.test", front: good, c1: good, c2: good, severity: Fault, part: "the site ports.test"},
		"the site of an endpoint": {apiHost: "api.ports.test", front: good, c1: good, c2: good, severity: Fault, part: "the site ports.test"},
	} {
		v := Visitor{Endpoints: []string{"https://api.test:8448", "https://" + cmp.Or(c.apiHost, "api.test")}, Roots: roots,
			Transport: network(map[string]string{wildcard + ":443": c.front, "c1:1": c.c1, "c2:1": c.c2})}
		found := Run(t.Context(), []Check{v.Check(clusterWith(t, cmp.Or(c.domain, "ports.test"), c.apiDomain))})
		want(t, name, found, c.severity, c.part)
		if c.severity != Advice && len(found) != 1 {
			t.Errorf("%s: got %v, want one finding", name, found)
		}
	}
}
