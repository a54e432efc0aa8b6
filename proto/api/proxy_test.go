package api

import (
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func TestTheErrorOfAProxyNamesItAndTheRemedy(t *testing.T) {
	for _, c := range []struct {
		status            int
		server, cid, want string
	}{
		{413, "nginx/1.22.1", "", `a proxy \(nginx/1.22.1\).*client_max_body_size 0`},
		{414, "nginx\x1b[2J", "", `a proxy \(nginx\).*large_client_header_buffers`},
		{504, "", "", `a proxy has.*timeout`},
		{404, "Apache", "", `another server \(Apache\).*endpoint`},
		{503, "nginx", "c1", `^$`},
		{400, "", "", `^$`},
		{431, "", "", `^$`},
	} {
		resp := &http.Response{StatusCode: c.status, Header: http.Header{"Server": {c.server}}, Body: http.NoBody}
		resp.Header.Set(HeaderCID, c.cid)
		if got := ReadProblem(resp).(*Problem).Detail; !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestPlainHTTPToAServiceWithTLSNamesTheScheme(t *testing.T) {
	service := httptest.NewTLSServer(nil)
	defer service.Close()
	c, err := New([]string{"http://" + service.Listener.Addr().String()}, "key", "secret")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Cluster(t.Context()); err == nil || !strings.Contains(err.Error(), "begin the endpoint with https://") {
		t.Errorf("got %v, want the remedy", err)
	}
}

func TestACallToAnUntrustedServiceHasNotArrived(t *testing.T) {
	service := httptest.NewTLSServer(nil)
	defer service.Close()
	c, err := New([]string{service.URL}, "key", "secret", WithRoots(x509.NewCertPool()))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.MakeKey(t.Context(), KeyRequest{}); err == nil || errors.As(err, new(*Uncertain)) {
		t.Errorf("got %v, want an error that leaves no doubt", err)
	}
}
