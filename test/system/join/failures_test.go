package join

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/internal/pki/clusterfiles"
)

// The same command goes on after each failure, with a token that is good for one node.
func TestAJoinIsRepeatedAfterEachFailure(t *testing.T) {
	t.Parallel()
	first := newCluster(t, "")
	second := newNode(t)
	second.sealKey = "sealed/seal.key"
	second.set("")
	second.start()
	token := first.token("control")
	fails := func(token, url string, want ...string) {
		t.Helper()
		out, code := second.join(token, url)
		for _, text := range want {
			if code == 0 || !strings.Contains(out, text) {
				t.Errorf("got %d %s\nwant %q", code, out, text)
			}
		}
	}
	fails(first.token("agent"), first.url(), "for another role", "ecsctl ca token --role control")
	fails(token, "http://127.0.0.1:"+first.http, "https://")
	fails(token, "https://127.0.0.1:"+first.rpc, "not the HTTP API of a control node", "--endpoint")

	// A file that can't be written costs no token.
	if err := errors.Join(os.Remove(second.in("etc/sealed")), os.Symlink("missing", second.in("etc/sealed"))); err != nil {
		t.Fatal(err)
	}
	fails(token, first.url(), "the token has not been used", "etc/sealed")
	if err := os.Remove(second.in("etc/sealed")); err != nil {
		t.Fatal(err)
	}

	second.loses(first, token)
	if _, err := os.Stat(second.in("etc/control.crt")); err == nil {
		t.Fatal("the certificate is there: no answer was lost")
	}

	// An agent of this machine may have brought the authority. Then the seal key of another
	// cluster is noticed only when the token is used already.
	ca, err := os.ReadFile(first.in("etc/ca.crt"))
	if err == nil {
		err = os.WriteFile(second.in("etc/ca.crt"), ca, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(second.in("etc/sealed/seal.key"), []byte("another\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	fails(token, first.url(), "etc/sealed/seal.key exists with another content", "move it away")
	if err := os.Remove(second.in("etc/sealed/seal.key")); err != nil {
		t.Fatal(err)
	}

	// The daemon reads its settings with each try.
	second.set("no_such_setting: 1\n")
	fails(token, first.url(), "no_such_setting", "run the same command again")
	second.set("")
	second.joins(token, first.url())

	// An ended daemon leaves its socket behind.
	second.stop()
	fails(token, first.url(), "is running on this machine", "start it")
}

// loses has ecsctl killed when the control node has answered it and the answer is lost.
func (n *node) loses(first *node, token string) {
	n.t.Helper()
	ca, err := clusterfiles.OpenCA(first.in("etc"))
	if err != nil {
		n.t.Fatal(err)
	}
	chain, key, err := ca.IssuePublic(nil, time.Now(), time.Hour)
	if err != nil {
		n.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		n.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca.CertPEM())
	behind := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
	answered := make(chan string, 1)
	between := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		status := ""
		resp, err := behind.Post(first.url()+r.URL.Path, r.Header.Get("Content-Type"), r.Body)
		if err != nil {
			status = err.Error()
		} else {
			status = resp.Status
			_ = resp.Body.Close()
		}
		select {
		case answered <- status:
		default: // ecsctl has asked again, and is being killed
		}
		panic(http.ErrAbortHandler)
	}))
	between.Config.ErrorLog = log.New(io.Discard, "", 0)
	between.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	between.StartTLS()
	defer between.Close()

	cmd := exec.Command(filepath.Join(binaries, "ecsctl"), "join", "--endpoint", between.URL, "--data-dir", n.in("data"))
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "ECS_JOIN_TOKEN=" + token}
	if err := cmd.Start(); err != nil {
		n.t.Fatal(err)
	}
	select {
	case status := <-answered:
		if !strings.HasPrefix(status, "201") {
			n.t.Errorf("the control node answered %s, want the node admitted", status)
		}
	case <-time.After(30 * time.Second):
		n.t.Error("the control node was not asked")
	}
	_ = cmd.Process.Kill()
	_ = cmd.Wait() // it was killed
}
