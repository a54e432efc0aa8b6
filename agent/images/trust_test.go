package images

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/agent/runtime"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

// serve runs a handler on loopback, with TLS unless config is nil, and returns its address.
func serve(t *testing.T, handler http.Handler, config *tls.Config) string {
	s := httptest.NewUnstartedServer(handler)
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	if s.TLS = config; config != nil {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

// route connects addresses to servers on loopback. All other addresses can't be reached.
func (b *bench) route(to map[string]string) {
	dial := b.dial
	b.dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if to[address] == "" {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return dial(ctx, network, to[address])
	}
}

func TestTheEnginesInsecureRegistriesNeedNoValidCertificate(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}
	foreign := registry.NewAuthority(t).Server(t, "another.test", time.Now().Add(time.Hour))
	for host, insecure := range map[string]bool{"named.test:5000": true, "10.1.2.3:5000": true, "10.2.2.3:5000": false, "10.3.0.1:5000": true, "10.3.0.1:5001": false} {
		for _, config := range []*tls.Config{nil, foreign} {
			t.Run(fmt.Sprintf("%s TLS=%v", host, config != nil), func(t *testing.T) {
				t.Parallel()
				b := newBench(t, nil)
				b.store.Settings = runtime.PullSettings{Insecure: []string{"named.test:5000", "10.3.0.1:5000"},
					InsecureNetworks: networks}
				b.route(map[string]string{host: serve(t, b.reg, config)})
				digest := b.push(t, "team/app", "1")
				if insecure {
					b.mustEnsure(t, "o", host+"/team/app:1", alice, digest)
					return
				}
				_, err := b.ensure(t, "o", host+"/team/app:1", alice)
				wantFailure(t, err, task.ImageUnavailable)
			})
		}
	}
}

func TestAnUntrustedCertificateIsExplainedAndGetsNoCredentials(t *testing.T) {
	const host = "registry.test:5000"
	ca, later := registry.NewAuthority(t), time.Now().Add(time.Hour)
	wantsClient := ca.Server(t, "registry.test", later)
	wantsClient.ClientAuth = tls.RequireAndVerifyClientCert
	for name, c := range map[string]struct {
		server     *tls.Config
		file, says string // file is where the authority is
	}{
		"the authority of another port": {ca.Server(t, "registry.test", later), "registry.test/ca.crt", host + "/ca.crt"},
		"another authority":             {registry.NewAuthority(t).Server(t, "registry.test", later), host + "/ca.crt", "is not trusted"},
		"another name":                  {ca.Server(t, "another.test", later), host + "/ca.crt", "not valid for the name registry.test"},
		"expired":                       {ca.Server(t, "registry.test", time.Now().Add(-time.Hour)), host + "/ca.crt", "has expired"},
		"a misnamed authority":          {ca.Server(t, "registry.test", later), host + "/ca.cert", "must end in .crt"},
		"no client certificate":         {wantsClient, host + "/ca.crt", "client certificate"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, nil)
			b.store.Settings.CertsDir = t.TempDir()
			file := filepath.Join(b.store.Settings.CertsDir, c.file)
			if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o700), os.WriteFile(file, ca.PEM, 0o600)); err != nil {
				t.Fatal(err)
			}
			b.reg.RequireTokens(401)
			b.route(map[string]string{host: serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path != "/v2/" || r.Header.Get("Authorization") != "" {
					t.Errorf("got a request for %s with the headers %v, want only /v2/ without credentials", r.URL, r.Header)
				}
				b.reg.ServeHTTP(w, r)
			}), c.server)})
			_, err := b.ensure(t, "o", host+"/team/app:1", alice)
			wantFailure(t, err, task.ImageUnavailable, c.says)
		})
	}
}

// A task must not learn from the message about a certificate that a private port is open.
func TestAnUntrustedServerThatIsNoRegistryLooksLikeAClosedPort(t *testing.T) {
	b := newBench(t, nil)
	web := serve(t, http.NotFoundHandler(), registry.NewAuthority(t).Server(t, "0.0.0.0", time.Now().Add(time.Hour)))
	_, err := b.ensure(t, "o", strings.Replace(web, "127.0.0.1", "0.0.0.0", 1)+"/team/app:1", nil)
	wantFailure(t, err, task.ImageUnavailable, "no registry responds there")
}

func TestMirrorsAreAskedBeforeDockerHubAndWithoutCredentials(t *testing.T) {
	b := newBench(t, func(c *Config) { c.Insecure = []string{"docker.io"} }) // b.reg plays Docker Hub
	b.reg.RequireTokens(401)
	b.reg.Private("team/private", "alice")
	private := b.push(t, "team/private", "1")

	mirror := registry.New()
	public, err := mirror.Push("library/public", "1", registry.Image{Files: map[string][]byte{"/a": {1}}})
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	b.store.Settings.Mirrors = []string{"https://gone.test/", "http://mirror.test:81/hub/"}
	b.route(map[string]string{"registry-1.docker.io:80": b.host, b.host: b.host,
		"mirror.test:81": serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if asked.Add(1); r.Header.Get("Authorization") != "" {
				t.Errorf("the mirror got credentials for %s", r.URL)
			}
			if !strings.HasPrefix(r.URL.Path, "/hub/") {
				t.Errorf("got a request for %s, want the mirror's path in front", r.URL)
			}
			http.StripPrefix("/hub", mirror).ServeHTTP(w, r)
		}), nil)})

	b.mustEnsure(t, "o", "public:1", alice, public)
	if got := b.reg.Requests(); len(got) != 0 {
		t.Errorf("Docker Hub got %v, want nothing for an image that the mirror has", got)
	}
	b.mustEnsure(t, "alice", "team/private:1", alice, private)
	_, err = b.ensure(t, "bob", "team/private:1", bob)
	wantFailure(t, err, task.ImageDenied)

	asked.Store(0)
	if _, err = b.ensure(t, "o", b.host+"/library/public:1", nil); err == nil || asked.Load() != 0 {
		t.Errorf("an image of another registry: got %v after %d requests to the mirror, want an error and none", err, asked.Load())
	}
}
