//go:build engine || full

package images_test

import (
	"strconv"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/test/fake/registry"
)

func TestAnIdentityTokenIsALogin(t *testing.T) {
	e := newEngine(t)
	i := e.images(nil)
	reg, host := fakeRegistry(t)
	reg.RequireTokens(401)
	reg.AddUser("alice", "pw")
	reg.Private("team/app", "alice")
	_, err := reg.Push("team/app", "1", unique("for a token"))
	if err != nil {
		t.Fatal(err)
	}
	ref := host + "/team/app:1"
	if _, err := ask(t, i, ref, &task.RegistryAuth{Username: "<token>", Password: registry.IdentityToken("alice", "pw")}); err != nil {
		t.Error(err)
	}
	_, err = ask(t, i, ref, &task.RegistryAuth{Username: "<token>", Password: registry.IdentityToken("alice", "no")})
	wantOutcome(t, "a wrong token", err, task.ImageDenied)
}

func TestLayersWithZstd(t *testing.T) {
	e := newEngine(t)
	i := e.images(nil)
	about, err := e.client.ServerVersion(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	major, err := strconv.Atoi(strings.Split(about.Version, ".")[0])
	if err != nil {
		t.Fatal(err)
	}
	reg, host := fakeRegistry(t)
	zstd := func() registry.Image {
		img := unique("zstd")
		img.Zstd = true
		return img
	}
	must := func(digest string, err error) string {
		if err != nil {
			t.Fatal(err)
		}
		return digest
	}
	must(reg.Push("plain", "1", zstd()))
	must(reg.PushIndex("index", "1", zstd()))
	for _, repo := range []string{"plain", "index"} {
		_, err := ask(t, i, host+"/"+repo+":1", nil)
		if major >= 23 {
			if err != nil {
				t.Errorf("%s on Engine %s: %v", repo, about.Version, err)
			}
			continue
		}
		wantOutcome(t, repo, err, task.ImageInvalid)
		if err == nil || !strings.Contains(err.Error(), "with zstd") || !strings.Contains(err.Error(), about.Version) || strings.Contains(err.Error(), "corrupt") {
			t.Errorf("%s: got %v, want zstd and %s in it, and nothing of corruption", repo, err, about.Version)
		}
	}

	damaged := unique("damaged")
	damaged.Zstd = major >= 23
	must(reg.Push("damaged", "1", damaged))
	reg.Fail("damaged", registry.Corrupt, 0)
	_, err = ask(t, i, host+"/damaged:1", nil)
	if err == nil || !strings.Contains(err.Error(), "corrupt") || strings.Contains(err.Error(), "with zstd") {
		t.Errorf("a damaged layer: got %v, want it called corrupt", err)
	}
}
