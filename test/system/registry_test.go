//go:build full

package system

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

// secondKey returns the cluster as another caller sees it.
func (c *cluster) secondKey(t *testing.T) *cluster {
	t.Helper()
	status, _, body := c.Call(0, http.MethodPost, "/v2/keys", map[string]any{"role": "run", "name": "another"})
	var key struct{ ID, Secret string }
	if err := json.Unmarshal(body, &key); err != nil || status != http.StatusCreated {
		t.Fatalf("make a key: got %d %s", status, body)
	}
	return &cluster{c.WithKey(key.ID, key.Secret)}
}

// TestRegistryWithPasswords runs private images of a registry with an htpasswd file for two
// callers, while its passwords change and after it has gone.
func TestRegistryWithPasswords(t *testing.T) {
	hub := registry.StartDistribution(t, map[string]string{"alice": "first", "bob": "his"})
	for _, tag := range []string{"1", "2", "3"} {
		if _, err := registry.PushTo(t.Context(), hub.Host+"/team/app:"+tag, "alice", "first", progImage(t)); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() { removeImage(t, hub.Host+"/team/app") })
	alices := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--default-registry", hub.Host)
	bobs := alices.secondKey(t)
	alice := func(password string) *api.RegistryAuth {
		return &api.RegistryAuth{Username: "alice", Password: password}
	}
	bob := &api.RegistryAuth{Username: "bob", Password: "his"}
	run := func(what string, as *cluster, image string, auth *api.RegistryAuth, want string) api.Task {
		t.Helper()
		got := as.Run(t, 0, api.TaskRequest{Image: image, Command: []string{"/prog", "print", "mine"}, RegistryAuth: auth})
		if got.Outcome != want || want == api.OutcomeExited && string(harness.Content(t, got.Stdout)) != "mine" {
			t.Errorf("%s: got %s (%s), want %s", what, got.Outcome, got.Reason, want)
		}
		return got
	}
	const app = "/team/app"

	first := run("the right password", alices, hub.Host+app+":1", alice("first"), api.OutcomeExited)
	run("a wrong password", alices, hub.Host+app+":1", alice("guess"), api.OutcomeImageDenied)
	run("no password", alices, hub.Host+app+":1", nil, api.OutcomeImageNotFound)
	run("no password, another key", bobs, hub.Host+app+":1", nil, api.OutcomeImageNotFound)
	run("the default registry", alices, "team/app:1", alice("first"), api.OutcomeExited)
	run("by digest", alices, hub.Host+app+"@"+first.ImageDigest, alice("first"), api.OutcomeExited)
	run("by digest without a password", bobs, hub.Host+app+"@"+first.ImageDigest, nil, api.OutcomeImageNotFound)
	id, err := exec.Command("docker", "images", "-q", harness.Busybox).Output()
	if err != nil || len(strings.Fields(string(id))) == 0 {
		t.Fatalf("the image's id: got %q, %v", id, err)
	}
	status, header, body := bobs.Call(0, http.MethodPost, "/v2/tasks", api.TaskRequest{Image: strings.Fields(string(id))[0]})
	if status != http.StatusBadRequest || harness.Problem(t, header, body).Code != api.CodeImageRef {
		t.Errorf("by id: got %d %s, want it refused", status, body)
	}

	var both sync.WaitGroup
	both.Go(func() { run("alice beside bob", alices, hub.Host+app+":2", alice("first"), api.OutcomeExited) })
	both.Go(func() { run("bob beside alice", bobs, hub.Host+app+":2", bob, api.OutcomeExited) })
	both.Wait()

	// What the registry has allowed holds for a minute, so another tag shows the change.
	hub.SetPasswords(t, map[string]string{"alice": "second", "bob": "his"})
	run("the old password", alices, hub.Host+app+":3", alice("first"), api.OutcomeImageDenied)
	run("the new password", alices, hub.Host+app+":3", alice("second"), api.OutcomeExited)

	hub.Stop()
	run("allowed before the registry went", bobs, hub.Host+app+":2", bob, api.OutcomeExited)
	unknown := api.TaskRequest{Image: hub.Host + app + ":3", Command: []string{"/prog"}, RegistryAuth: bob}
	unknown.Timeouts.Pull = api.Duration(6 * time.Second) // The task waits that long for the registry to return.
	if got := bobs.Run(t, 0, unknown); got.Outcome != api.OutcomeImageUnavailable {
		t.Errorf("never asked before the registry went: got %s (%s), want image_unavailable", got.Outcome, got.Reason)
	}
}
