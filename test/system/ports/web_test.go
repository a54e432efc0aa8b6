//go:build full

package ports

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	"ecs/test/harness/browser"
)

const (
	apiDomain, portDomain = "ecs.example", "ports.test"
	// bareDomain has the sites that are reached without ECS.
	bareDomain = "bare.test"

	patience = 2 * time.Minute
)

// web is what the tests need besides a cluster: a certificate, clients that trust it, and the server of bareDomain.
type web struct {
	pemFile   string // the certificate and its key
	cert      *x509.Certificate
	transport *http.Transport // connects to this machine, whatever the name
	barePort  int
}

func newWeb(t *testing.T) *web {
	authority := registry.NewAuthority(t)
	cert, key := authority.Issue(t, apiDomain, time.Now().Add(time.Hour), "*."+portDomain, "*."+bareDomain)
	pair, err := tls.X509KeyPair(cert, key)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority.PEM)
	w := &web{pemFile: filepath.Join(t.TempDir(), "tls.pem"), cert: pair.Leaf,
		transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DialContext: dialLoopback, DisableKeepAlives: true}}
	must(t, os.WriteFile(w.pemFile, append(cert, key...), 0o600))

	server := exec.CommandContext(t.Context(), "node", "server.mjs", "0", w.pemFile)
	server.Stderr = t.Output()
	out, err := server.StdoutPipe()
	must(t, err)
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() }) // it was killed
	_, err = fmt.Fscan(out, &w.barePort)
	must(t, err)
	return w
}

func dialLoopback(ctx context.Context, network, address string) (net.Conn, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
}

// bare returns a site outside ECS. Its link looks like a real one, but nothing hides the token.
func (w *web) bare(name string) *api.PortLink {
	address := fmt.Sprintf("https://%s.%s:%d", name, bareDomain, w.barePort)
	return &api.PortLink{Address: address, URL: address + "/.ecs/the-invented-token-of-" + name + "/"}
}

func (w *web) browser(t *testing.T) *browser.Tab {
	return browser.NewTab(t, "", browser.Trusting(w.cert), browser.Whole())
}

// get makes a request as a program does. The status is 0 if there was no answer.
func (w *web) get(address string) (status int, body string) {
	answer, err := (&http.Client{Transport: w.transport, Timeout: patience}).Get(address)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err.Error()
	}
	return answer.StatusCode, string(text)
}

// requests returns all requests that a server has received, with their headers, one in each line.
func (w *web) requests(t *testing.T, site *api.PortLink) string {
	t.Helper()
	status, body := w.get(site.URL + "requests")
	if status != http.StatusOK {
		t.Fatalf("the record of requests: got %d %s", status, body)
	}
	return body
}

// visit opens an address as if it were typed, and waits for the page of server.mjs.
func visit(b *browser.Tab, address string) *browser.Tab {
	b.Open(address)
	awaitContent(b)
	return b
}

func awaitContent(b *browser.Tab) { b.Until("the server's page is shown", "window.traces") }

// holds reports whether an expression, or the promise that it returns, is true in a page.
func holds(b *browser.Tab, format string, args ...any) bool {
	return browser.Evaluate[bool](b, "Promise.resolve("+fmt.Sprintf(format, args...)+").then(Boolean)")
}

// leave runs a script that loads another page, and waits for that.
func leave(b *browser.Tab, format string, args ...any) {
	holds(b, "(window.left = true, setTimeout(() => %s))", fmt.Sprintf(format, args...))
	b.Until("another page has loaded", "!window.left")
}

// click follows a new link in a page of server.mjs.
func click(b *browser.Tab, address string) {
	holds(b, "add('a', {href: %q, text: 'Open'}).focus()", address)
	b.Follow("a")
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
