package dockerlogin

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const secret = "s3cret"

// helpers are real programs that speak the protocol of credential helpers.
var helpers = map[string]string{
	"store":   `printf '{"Username":"store","Secret":"s3cret-for-%s"}' "$(cat)"`,
	"own":     `echo '{"Username":"own","Secret":"s3cret"}'`,
	"token":   `echo '{"Username":"<token>","Secret":"s3cret"}'`,
	"empty":   `echo 'credentials not found in native keychain'; exit 1`,
	"fails":   `echo '{"Username":"me","Secret":"s3cret"}'; exit 1`,
	"babbles": `echo s3cret`,
}

func TestFind(t *testing.T) {
	bin := t.TempDir()
	for name, script := range helpers {
		if err := os.WriteFile(filepath.Join(bin, "docker-credential-"+name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("DOCKER_AUTH_CONFIG", "")
	encoded := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	under := func(key string) string {
		return `{"auths":{"` + key + `":{"auth":"` + encoded("me:s3cret:too") + `"}}}`
	}
	const me = "me s3cret:too"

	for _, tt := range []struct{ config, registry, want, fails string }{
		{under("r.test:5000"), "r.test:5000", me, ""},
		{under("https://r.test"), "r.test", me, ""},
		{under("http://r.test:5000/v1/"), "r.test:5000", me, ""},
		{under("https://index.docker.io/v1/"), "docker.io", me, ""},
		{under("https://index.docker.io/v1/"), "index.docker.io", me, ""},
		{under("docker.io"), "docker.io", me, ""},
		{under("index.docker.io"), "docker.io", me, ""},
		{`{"auths":{"r.test":{"username":"me","password":"s3cret:too"}}}`, "r.test", me, ""},
		{`{"auths":{"r.test":{"auth":"` + encoded("0000:") + `","identitytoken":"s3cret"}}}`, "r.test", "<token> s3cret", ""},
		{`{"auths":{"r.test":{}},"credsStore":"store"}`, "r.test", "store s3cret-for-r.test", ""},
		{`{"credsStore":"store"}`, "docker.io", "store s3cret-for-https://index.docker.io/v1/", ""},
		{`{"credsStore":"store","credHelpers":{"r.test":"own"}}`, "r.test", "own s3cret", ""},
		{`{"credsStore":"store","credHelpers":{"r.test":"own"}}`, "other.test", "store s3cret-for-other.test", ""},
		{`{"credsStore":"token"}`, "r.test", "<token> s3cret", ""},

		{under("r.test:5000"), "r.test", "", ""},
		{under("r.test"), "r.test:5000", "", ""},
		{under("r.test"), "docker.io", "", ""},
		{under("https://index.docker.io/v1/"), "r.test", "", ""},
		{`{"auths":{"r.test":{}}}`, "r.test", "", ""},
		{`{"credsStore":"empty"}`, "r.test", "", ""},
		{``, "r.test", "", ""},

		{`{"credsStore":"absent"}`, "r.test", "", "docker-credential-absent, which is not in PATH"},
		{`{"credsStore":"store","credHelpers":{"r.test":"fails"}}`, "r.test", "", "echo r.test | docker-credential-fails get"},
		{`{"credsStore":"babbles"}`, "r.test", "", "docker-credential-babbles"},
		{`{"auths":{"r.test":{"password":s3cret}}}`, "r.test", "", "config.json is not valid"},
		{`{"auths":{"r.test":{"auth":"` + encoded(secret) + `"}}}`, "r.test", "", "USER:PASSWORD"},
		{`{"auths":{"r.test":{"registrytoken":"s3cret"}}}`, "r.test", "", "docker login r.test"},
	} {
		dir := t.TempDir()
		if tt.config != "" {
			if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(tt.config), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		auth, err := Find(dir, tt.registry)
		got, failure := "", ""
		if auth != nil {
			got = auth.Username + " " + auth.Password
		}
		if err != nil {
			failure = err.Error()
		}
		if got != tt.want || (failure == "") != (tt.fails == "") || !strings.Contains(failure, tt.fails) || strings.Contains(failure, secret) {
			t.Errorf("%s in %s: got %q and the error %q, want %q and %q", tt.registry, tt.config, got, failure, tt.want, tt.fails)
		}
	}
}
