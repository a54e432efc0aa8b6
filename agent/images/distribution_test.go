//go:build full

package images_test

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/agent/images"
	"ecs/internal/task"
	"ecs/test/fake/registry"
)

// Distribution is a second, independent implementation of the registry. It uses basic
// authentication instead of tokens.
func TestPrivateImagesOfDistribution(t *testing.T) {
	host := registry.StartDistribution(t, map[string]string{"carol": "pw"}).Host
	digest, err := registry.PushTo(t.Context(), host+"/team/app:1", "carol", "pw", unique("distribution"))
	if err != nil {
		t.Fatal(err)
	}
	e := newEngine(t)
	i := e.images(nil)
	carol := &task.RegistryAuth{Username: "carol", Password: "pw"}
	ref := host + "/team/app:1"
	img, err := ask(t, i, ref, carol)
	if err != nil || img.Digest != digest {
		t.Fatalf("got %+v, %v, want digest %s", img, err, digest)
	}
	_, err = ask(t, i, ref, nil)
	wantOutcome(t, "without credentials", err, task.ImageNotFound)
	_, err = ask(t, i, ref, &task.RegistryAuth{Username: "carol", Password: "no"})
	wantOutcome(t, "with a wrong password", err, task.ImageDenied)
	_, err = ask(t, i, host+"/team/app:2", carol)
	wantOutcome(t, "a missing tag", err, task.ImageNotFound)
	_, err = ask(t, i, host+"/team/other:1", carol)
	wantOutcome(t, "a missing repository", err, task.ImageNotFound)
}

// giveEngine writes a file into the engine's directory for a registry.
func giveEngine(t *testing.T, host, name string, content []byte) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to write into the engine's directory of certificates")
	}
	dir := filepath.Join("/etc/docker/certs.d", host)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
		_ = os.Remove(filepath.Dir(dir)) // fails if it has other registries
	})
	if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestRegistriesThatTheEngineTrusts(t *testing.T) {
	e := newEngine(t)
	i := e.images(nil)
	ca, end := registry.NewAuthority(t), time.Now().Add(time.Hour)
	alice := &task.RegistryAuth{Username: "alice", Password: "pw"}
	hub := registry.StartDistribution(t, map[string]string{"alice": "pw"})
	// overTLS returns a name of the registry with that address, and a new image of it.
	overTLS := func(t *testing.T, address string, config *tls.Config) (host, ref string) {
		_, err := registry.PushTo(t.Context(), hub.Host+"/team/app:1", "alice", "pw", unique("over TLS"))
		if err != nil {
			t.Fatal(err)
		}
		host = net.JoinHostPort(address, hub.BehindTLS(t, config))
		return host, host + "/team/app:1"
	}
	runs := func(t *testing.T, ref string) {
		t.Helper()
		if _, err := ask(t, i, ref, alice); err != nil {
			t.Fatal(err)
		}
		_, err := ask(t, i, ref, nil)
		wantOutcome(t, "without credentials", err, task.ImageNotFound)
	}
	// Linux connects 0.0.0.0 to loopback, but for the engine it is not an insecure registry.
	const secure = "0.0.0.0"

	t.Run("an insecure registry with a certificate", func(t *testing.T) {
		_, ref := overTLS(t, "127.0.0.1", ca.Server(t, "another.test", end))
		runs(t, ref)
	})
	t.Run("an authority in certs.d", func(t *testing.T) {
		host, ref := overTLS(t, secure, ca.Server(t, secure, end))
		_, err := ask(t, i, ref, alice)
		wantOutcome(t, "before it is there", err, task.ImageUnavailable)
		if want := "/etc/docker/certs.d/" + host + "/ca.crt"; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s in it", err, want)
		}
		giveEngine(t, host, "ca.crt", ca.PEM)
		runs(t, ref)
	})
	t.Run("one that only the agent trusts", func(t *testing.T) {
		host, ref := overTLS(t, secure, ca.Server(t, secure, end))
		_, err := ask(t, e.images(func(c *images.Config) { c.Insecure = []string{host} }), ref, alice)
		if err != nil {
			t.Error(err)
		}
	})
	t.Run("a client certificate in certs.d", func(t *testing.T) {
		config := ca.Server(t, secure, end)
		config.ClientAuth = tls.RequireAndVerifyClientCert
		host, ref := overTLS(t, secure, config)
		cert, key := ca.Issue(t, "node", end)
		giveEngine(t, host, "company.crt", ca.PEM)
		giveEngine(t, host, "node.cert", cert)
		giveEngine(t, host, "node.key", key)
		runs(t, ref)
	})
}
