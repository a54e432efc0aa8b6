package images

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/proto/api"
	"ecs/test/fake/registry"
)

func TestALoginArrivesAsItWasMeant(t *testing.T) {
	c, dir := newCluster(t), t.TempDir()
	if err := os.WriteFile(dir+"/config.json", []byte(`{"auths":{"https://index.docker.io/v1/":{"username":"me","password":"saved"}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	const piped = " -u me --password-stdin"
	for _, l := range []struct{ args, stdin, registry, password string }{
		{"https://GHCR.io/v2/" + piped, "\ufeffs3cret\r\n", "ghcr.io", "s3cret"},
		{"localhost:5000" + piped, "\xff\xfep\x00w\x00\r\x00\n\x00", "localhost:5000", "pw"},
		{"registry-1.docker.io" + piped, " {\n} \n", "docker.io", " {\n} "},
		{"https://index.docker.io/v1/ --from-docker", "", "docker.io", "saved"},
	} {
		c.expect(t, "images login --no-check "+l.args, l.stdin, 0, "", "DOCKER_CONFIG="+dir)
		if got := c.logins[l.registry]; got != (api.RegistryAuth{Username: "me", Password: l.password}) {
			t.Errorf("%s: got %q and %q", l.args, got.Username, got.Password)
		}
	}
	c.expect(t, "images login --no-check ghcr.io"+piped, "\n", 1, "empty")
	c.expect(t, "images login --no-check ghcr.io"+piped, "p\xe4ss\n", 1, "UTF-8")
	c.expect(t, "images login --no-check ghcr.io"+piped, "p\x00w\x00\n\x00", 1, "UTF-8")
	c.expect(t, "images login --no-check ghcr.io --from-docker", "", 1, "docker login ghcr.io", "DOCKER_CONFIG="+dir)
	for args, says := range map[string]string{
		"ghcr.io": "no terminal", "ghcr.io --password-stdin": "--username", "ghcr.io -u me -p s3cret": "--password-stdin",
		"me:s3cret@ghcr.io": "not valid", "acme/app": "not valid", "ecs.internal": "need no credentials",
	} {
		c.expect(t, "images login --no-check "+args, "", cli.ExitUsage, says)
	}
}

func TestAShortLivedTokenGetsAWarning(t *testing.T) {
	for _, user := range []string{"_dcgcr_2_1_32_token", "_dcgcr_token", "AWS"} {
		newCluster(t).expect(t, "images login --no-check localhost --password-stdin -u "+user, "s3cret", 0, "expires within hours")
	}
}

func TestALoginThatTheRegistryRefusesReplacesNothing(t *testing.T) {
	hub := registry.New()
	hub.RequireTokens(http.StatusUnauthorized)
	hub.AddUser("me", "s3cret")
	basic := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "s3cret" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			http.Error(w, password, http.StatusUnauthorized)
		}
	})
	for _, handler := range []http.Handler{hub, basic} {
		c, server := newCluster(t), httptest.NewServer(handler)
		host := server.Listener.Addr().String()
		login := "images login -u me --password-stdin " + host
		c.expect(t, login, "s3cret", 0, "")
		c.expect(t, login, "s3cret2", 1, host+" refuses")
		if c.logins[host].Password != "s3cret" {
			t.Error("the working login was replaced")
		}
		c.expect(t, login+" --no-check", "s3cret2", 0, "")
		server.Close()
		c.expect(t, login, "s3cret", 0, "could not be checked")
	}
}

func TestALoginNeedsTLSBeyondLoopback(t *testing.T) {
	for host, want := range map[string]bool{"registry.invalid": false, "10.0.0.1:5000": false, "[::1]:5000": true} {
		if got := loginTarget(host, api.RegistryAuth{}).Endpoints[0].Insecure; got != want {
			t.Errorf("%s: got insecure %v, want %v", host, got, want)
		}
	}
}

// GitLab's token service has another port than its registry.
func TestALoginUsesATokenServiceAtAnotherPrivateAddress(t *testing.T) {
	hub := registry.New()
	hub.RequireTokens(http.StatusUnauthorized)
	hub.AddUser("me", "s3cret")
	tokens := httptest.NewServer(hub)
	defer tokens.Close()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Host = tokens.Listener.Addr().String() // The challenge names this host.
		hub.ServeHTTP(w, r)
	}))
	defer server.Close()
	login := api.RegistryAuth{Username: "me", Password: "s3cret"}
	if warning, err := checkLogin(t.Context(), server.Listener.Addr().String(), login); warning != "" || err != nil {
		t.Errorf("got %q, %v for the right password", warning, err)
	}
}
