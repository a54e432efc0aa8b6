package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"ecs/internal/task"
)

func TestChallenges(t *testing.T) {
	bearer := challenge{bearer: true, realm: "https://a/t?x=1,2", service: "s"}
	for header, want := range map[string]challenge{
		`Bearer realm="https://a/t?x=1,2",service="s"`:                       bearer,
		`bearer  Service = s, error="a \"b\", c" ,REALM="https://a/t?x=1,2"`: bearer,
		`Basic realm="b", Bearer realm="https://a/t?x=1,2",service="s"`:      bearer,
		`Bearer realm="https://a/t?x=1,2",service="s", Basic realm="b"`:      bearer,
		`Negotiate, Basic realm="b"`:                                         {basic: true},
		`Bearer service="s"`:                                                 {},
		``:                                                                   {},
	} {
		if got := parseChallenge(http.Header{"Www-Authenticate": {header}}); got != want {
			t.Errorf("%s: got %+v, want %+v", header, got, want)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"3": 3 * time.Second, "99999999999999": time.Hour, "-1": 0, "soon": 0, "": 0,
		"Mon, 04 Jan 2027 10:00:30 GMT": 30 * time.Second, "Mon, 04 Jan 2027 09:00:00 GMT": 0,
	} {
		header := http.Header{"Retry-After": {text}, "Date": {"Mon, 04 Jan 2027 10:00:00 GMT"}}
		if got := retryAfter(header); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func TestTheBestPlatformIsChosen(t *testing.T) {
	order := []string{"linux/x86_64", "linux/amd64/v3", "linux/386", "/"}
	for best := range len(order) + 1 {
		var entries []Descriptor
		for i, name := range append([]string{"unknown/unknown", "windows/amd64", "linux/arm64"}, order[best:]...) {
			entry := Descriptor{Digest: fmt.Sprintf("sha256:%064d", i), Platform: new(parsePlatform(name))}
			entries = append([]Descriptor{entry}, entries...)
		}
		got, err := choosePlatform(entries, "linux/amd64")
		if (best < len(order)) != (got == fmt.Sprintf("sha256:%064d", 3)) || (err == nil) != (got != "") {
			t.Errorf("among %v: got %s, %v, want the first", order[best:], got, err)
		}
	}
}

func TestLinkLocalAndCloudAddressesAreRefused(t *testing.T) {
	for host, want := range map[string]error{
		"169.254.169.254": errReserved, "fe80::1": errReserved, "::ffff:169.254.169.254": errReserved,
		"168.63.129.16": errReserved, "::ffff:168.63.129.16": errReserved, "168.63.129.17": nil,
		"10.0.0.1": nil, "127.0.0.1": nil, "2001:db8::1": nil, "registry.test": nil,
	} {
		if err := refuseReserved(host); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", host, err, want)
		}
	}
}

// A registry on the internet names a token service. The test's dialer sends all connections to its own server.
func TestATokenServiceMustBeSafe(t *testing.T) {
	for _, c := range []struct {
		realm      string
		configured bool
		says       string
	}{
		{"http://example.com/token", true, "without TLS"},
		{"https://10.0.0.1/token", false, "creating the directory /certs"},
		{"https://127.0.0.1:1/token", true, ""},
		{"https://example.com:8443/token", false, ""},
	} {
		tokens := 0
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			if req.URL.Path == "/token" {
				tokens++
				fmt.Fprint(w, `{"token":"t"}`)
			} else if req.Header.Get("Authorization") != "Bearer t" {
				w.Header().Set("WWW-Authenticate", `Bearer service="s",realm="`+c.realm+`"`)
				w.WriteHeader(http.StatusUnauthorized)
			} else {
				w.Header().Set("Docker-Content-Digest", "sha256:"+strings.Repeat("0", 64))
			}
		}))
		toServer := func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", server.Listener.Addr().String())
		}
		client := NewClient(Config{Log: slog.New(slog.DiscardHandler), Dial: toServer})
		trusted := server.Client().Transport.(*http.Transport).TLSClientConfig
		_, err := client.Open(Target{
			Path: "app", Reference: "1", Credentials: Credentials{Username: "u", Password: "p"},
			Endpoints: []Endpoint{{Host: "example.com", TLS: trusted, Configured: c.configured, CertsDir: "/certs"}},
		}).Resolve(t.Context(), true)
		client.Close()
		server.Close()

		failure, failed := errors.AsType[*Error](err)
		if c.says == "" && (failed || tokens != 1) {
			t.Errorf("%s: got %v after %d logins, want success", c.realm, err, tokens)
		}
		if c.says != "" && (!failed || failure.Outcome != task.ImageUnavailable || tokens > 0 ||
			!strings.Contains(failure.Reason, c.says)) {
			t.Errorf("%s: got %v after %d logins, want %q and no login", c.realm, err, tokens, c.says)
		}
	}
}

func TestAProxysAddressAllowsNoPrivateTokenService(t *testing.T) {
	client := NewClient(Config{})
	client.private.Add("registry.test", struct{}{})
	s := client.Open(Target{Endpoints: []Endpoint{{Host: "registry.test"}}}).servers[0]
	realm := &url.URL{Scheme: "https", Host: "10.0.0.1"}
	direct := s.mayUsePrivateRealm(realm)
	s.Proxy = func(*url.URL) (*url.URL, error) { return new(url.URL), nil }
	if proxied := s.mayUsePrivateRealm(realm); !direct || proxied {
		t.Errorf("got %v for a private registry and %v behind a private proxy, want true and false", direct, proxied)
	}
}

func FuzzHeaders(f *testing.F) {
	f.Add(`Bearer realm="https://a/t",service=s, Basic realm="\`)
	f.Add("Mon, 04 Jan 2027 10:00:30 GMT")
	f.Fuzz(func(t *testing.T, text string) {
		header := http.Header{"Www-Authenticate": {text}, "Retry-After": {text}}
		if c := parseChallenge(header); c.bearer && (c.basic || c.realm == "") {
			t.Errorf("got the challenge %+v", c)
		}
		if delay := retryAfter(header); delay < 0 || delay > longestRetryAfter {
			t.Errorf("got the delay %s", delay)
		}
	})
}

func FuzzDocuments(f *testing.F) {
	f.Add([]byte(`{"architecture":"amd64","rootfs":{"diff_ids":["sha256:` + strings.Repeat("0", 64) + `"]}}`))
	f.Add([]byte(`{"token":"t","expires_in":1e300}`))
	f.Add([]byte(`{"errors":[{"code":"A","message":"\u001b[2J\nb"}]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		if ids, err := parseConfig(text, 1, "linux/amd64"); err == nil && len(ids[0]) != len("sha256:")+64 {
			t.Errorf("accepted the layer %q", ids[0])
		}
		got, err := parseToken(text)
		if valid := got.expires.Sub(got.issued); err == nil && (valid < shortestToken || valid > longestToken) {
			t.Errorf("got a token that is valid for %s", valid)
		}
		if said := (&statusError{said: parseErrors(text)}).Error(); strings.ContainsAny(said, "\n\x1b") {
			t.Errorf("got the message %q", said)
		}
	})
}
