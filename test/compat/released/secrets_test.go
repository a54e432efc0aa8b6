//go:build full

package released

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"ecs/proto/api"
	"ecs/proto/api/attach"
	"ecs/test/harness/internet"
)

// checkSecrets expects the value of one stored secret in a variable, and those of two others only in requests to their hosts.
func (c *revived) checkSecrets(ctx context.Context, t *testing.T, box *api.Sandbox) {
	t.Helper()
	want := fmt.Sprintln("canary-stored", api.SecretPlaceholder, api.SecretPlaceholder)
	got, err := box.Run(ctx, api.ExecRequest{Command: []string{"/bin/sh", "-c", "echo $STORED $BEARER $BASIC"}})
	if err != nil || got.Stdout.Data != want {
		t.Errorf("got %v, want the variables %q: %v", asJSON(t, got), want, err)
	}
	c.internet.Mux.HandleFunc("/authorization", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Header.Get("Authorization"))
	})
	for host, want := range map[string]string{
		internet.Site:  "Bearer canary-bearer",
		internet.Other: "Basic " + base64.StdEncoding.EncodeToString([]byte("someone:canary-basic")),
	} {
		if got := c.fetchFrom(ctx, t, box, host, "/authorization"); got != want {
			t.Errorf("%s has got the header %q, want %q", host, got, want)
		}
	}
}

// fetchFrom makes an HTTPS request from inside a sandbox. Busybox only relays it, because its own TLS is too old.
func (c *revived) fetchFrom(ctx context.Context, t *testing.T, box *api.Sandbox, host, path string) string {
	t.Helper()
	authority, err := box.Run(ctx, api.ExecRequest{Command: []string{"/bin/sh", "-c", "cat /.ecs/ca.pem"}})
	must(t, "read the sandbox's authority", err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(authority.Stdout.Data))
	_, err = box.Start(ctx, api.ExecRequest{Command: []string{"/bin/sh", "-c", "nc -l -p 8443 -e /bin/sh -c 'nc " + host + " 443'"}})
	must(t, "start a relay", err)
	var relay *attach.Port
	until(ctx, t, func() string {
		if relay, err = attach.Dial(ctx, c.client, box.ID(), 8443); err != nil {
			return "the relay does not listen: " + err.Error()
		}
		return ""
	})
	defer relay.Close()
	defer context.AfterFunc(ctx, func() { relay.Close() })()
	conn := tls.Client(portConn{port: relay}, &tls.Config{ServerName: host, RootCAs: roots})
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path, host)
	must(t, "send a request to "+host, err)
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	must(t, "read the response of "+host, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(t, "read the response of "+host, err)
	return string(body)
}

// portConn has the two methods of a connection that package tls needs for a request.
type portConn struct {
	net.Conn
	port *attach.Port
}

func (p portConn) Read(b []byte) (int, error)  { return p.port.Read(b) }
func (p portConn) Write(b []byte) (int, error) { return p.port.Write(b) }
