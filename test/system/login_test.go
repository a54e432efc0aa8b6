//go:build full

package system

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

// TestLoginsAndPullPolicies runs a private image of a real registry with what docker login has
// stored, while its tag moves.
func TestLoginsAndPullPolicies(t *testing.T) {
	hub := registry.StartDistribution(t, map[string]string{"alice": "s3cret"})
	image, app := progImage(t), hub.Host+"/team/app:1"
	push := func(version string) {
		image.Cmd = []string{"/prog", "print", version}
		if _, err := registry.PushTo(t.Context(), app, "alice", "s3cret", image); err != nil {
			t.Fatal(err)
		}
	}
	push("old")
	t.Cleanup(func() { removeImage(t, hub.Host+"/team/app") })
	admin := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--default-registry", hub.Host, "--warm-count", "2")
	other := admin.secondKey(t)

	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("DOCKER_CONFIG", "")
	t.Setenv("PATH", home+":"+os.Getenv("PATH"))
	write := func(name, text string) {
		path := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	runs := func(as *cluster, want string, args ...string) {
		t.Helper()
		if out, said, code := as.Ecsctl(append([]string{"run"}, args...)...); out != want || said != "" || code != 0 {
			t.Errorf("%v: got %q, %q, exit %d, want %q", args, out, said, code, want)
		}
	}
	refused := func(as *cluster, want string, args ...string) {
		t.Helper()
		_, said, code := as.Ecsctl(append([]string{"run"}, args...)...)
		if code != 125 || !strings.Contains(said, want) || strings.Contains(said, "registry_auth") || strings.Contains(said, "s3cret") {
			t.Errorf("%v: got %q, exit %d, want 125 and %q, without a field of the API or the password", args, said, code, want)
		}
	}
	const login = "--with-registry-auth"

	write(".docker/config.json", fmt.Sprintf(`{"auths":{%q:{"username":"alice","password":"not-s3cret"}}}`, hub.Host))
	refused(admin, "image_denied", login, app)
	write(".docker/config.json", fmt.Sprintf(`{"auths":{%q:{"auth":"YWxpY2U6czNjcmV0"}}}`, hub.Host)) // alice:s3cret
	refused(admin, login, app)
	if got := admin.Run(t, 0, api.TaskRequest{Image: app}); !strings.Contains(got.Hint, "registry_auth") {
		t.Errorf("over HTTP: got the hint %q, want the field in it", got.Hint)
	}
	runs(admin, "old", login, app)
	runs(admin, "old", login, "team/app:1")
	refused(other, "write docker.io/team/app:1", login, "team/app:1") // this key can't list the nodes

	// Docker Hub's login would be accepted here, so a task that got it would run.
	write(".docker/config.json", `{"auths":{"https://index.docker.io/v1/":{"auth":"YWxpY2U6czNjcmV0"}}}`)
	refused(admin, "not logged in to "+hub.Host, login, "team/app:1")

	write("docker-credential-mine", "#!/bin/sh\necho '{\"Username\":\"alice\",\"Secret\":\"s3cret\"}'\n")
	write("elsewhere/config.json", fmt.Sprintf(`{"credHelpers":{%q:"mine"}}`, hub.Host))
	t.Setenv("DOCKER_CONFIG", filepath.Join(home, "elsewhere"))
	runs(other, "old", login, app)

	alice := &api.RegistryAuth{Username: "alice", Password: "s3cret"}
	harness.Within(t, 30*time.Second, "a task gets a warm container of the old image", func() bool {
		return admin.Run(t, 0, api.TaskRequest{Image: app, RegistryAuth: alice}).Warm == "hit"
	})
	push("new")
	refused(other, "the pull policy is never", "--pull", "never", app)
	runs(admin, "old", login, "--pull", "never", app)
	runs(admin, "new", login, "--pull", "always", app)
	runs(admin, "new", login, "--pull", "missing", app)
}
