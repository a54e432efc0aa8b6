//go:build full

package system

import (
	"bytes"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/internal/gce"
	"ecs/proto/api"
	"ecs/test/fake/gce/machines/metadata"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
)

// TestAnAgentReadsRepositoriesWithItsOwnIdentity uses a registry whose only password is the
// token of a fake metadata server.
func TestAnAgentReadsRepositoriesWithItsOwnIdentity(t *testing.T) {
	const user, account = "oauth2accesstoken", "ecs-agent@shop.iam.gserviceaccount.com"
	var asked atomic.Int64
	instance := metadata.New(metadata.Instance{Account: account, Zone: "a"}, nil)
	guest := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/token") {
			asked.Add(1)
		}
		instance.ServeHTTP(w, r)
	}))
	t.Cleanup(guest.Close)
	t.Setenv("GCE_METADATA_HOST", guest.Listener.Addr().String())
	token, _, err := gce.AccessToken(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	asked.Store(0)
	hub := registry.StartDistribution(t, map[string]string{user: token})
	t.Setenv(gce.EndpointVariable, "http://"+hub.Host)
	apps := hub.Host + "/shop/apps"
	for _, name := range []string{apps + "/task", apps + "/sandbox", apps + "/warm", apps + "2/task"} {
		image := progImage(t)
		image.Env = []string{"NAME=" + name} // Equal images would share their warm containers.
		if _, err := registry.PushTo(t.Context(), name+":1", user, token, image); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { removeImage(t, name) })
	}
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--default-registry", apps, "--warm-count", "2")
	run := func(what, image string, auth *api.RegistryAuth, want string, tokens int64) string {
		t.Helper()
		got := c.Run(t, 0, api.TaskRequest{Image: image, Command: []string{"/prog", "print", "mine"}, RegistryAuth: auth})
		if got.Outcome != want || asked.Load() != tokens {
			t.Errorf("%s: got %s (%s) after %d requests for a token, want %s after %d", what, got.Outcome, got.Reason, asked.Load(), want, tokens)
		}
		return got.Reason
	}
	run("without the setting", apps+"/task:1", nil, api.OutcomeImageNotFound, 0)

	t.Setenv("ECS_AGENT_ARTIFACT_REGISTRY", apps)
	agent := c.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGHUP)
	c.Restart(t, agent)
	c.Back(t, agent)
	run("the full name", apps+"/task:1", nil, api.OutcomeExited, 1)
	run("the default registry", "task:1", nil, api.OutcomeExited, 1)
	run("another repository", apps+"2/task:1", nil, api.OutcomeImageNotFound, 1)
	run("the task's own password", "task:1", &api.RegistryAuth{Username: "alice", Password: "guess"}, api.OutcomeImageDenied, 1)

	client := c.Client(t)
	if _, err := client.Warm(t.Context(), "warm:1", 1); err != nil {
		t.Fatal(err)
	}
	harness.Within(t, 30*time.Second, "the image has a warm container", func() bool {
		list, err := client.Images(t.Context(), "")
		return err == nil && slices.ContainsFunc(list.Images, func(i api.Image) bool { return i.Image == "warm:1" && i.Parked == 1 })
	})

	box, err := client.OpenSandbox(t.Context(), api.TaskRequest{Image: "sandbox:1"})
	if err != nil {
		t.Fatal(err)
	}
	defer box.Close(t.Context())

	hub.SetPasswords(t, map[string]string{"alice": "hers"})
	denial := run("without the role", "task:2", nil, api.OutcomeImageDenied, 1)
	if !strings.Contains(denial, "--member serviceAccount:"+account) {
		t.Errorf("the reason has no remedy: %s", denial)
	}

	// The directory has the logs, the journal and the replicated state.
	_ = filepath.WalkDir(c.Dir, func(path string, entry fs.DirEntry, err error) error { // Files may vanish meanwhile.
		if err == nil && entry.Type().IsRegular() {
			if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(token)) {
				t.Errorf("%s has the token", path)
			}
		}
		return nil
	})
}
