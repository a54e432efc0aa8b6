//go:build full

package released

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os/exec"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/registry"
)

// checkImages runs the image that the release has pushed, and the one that it has committed. The engine has neither.
func (c *revived) checkImages(ctx context.Context, t *testing.T) {
	t.Helper()
	c.succeeds(ctx, t, api.TaskRequest{Image: "ecs.internal/tiny"})
	box, err := c.client.OpenSandbox(ctx, api.TaskRequest{Image: "ecs.internal/committed"})
	must(t, "start the committed image", err)
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "written": "paused"})
	must(t, "close the sandbox", box.Kill(ctx))
}

// checkTemplate starts the template of testdata/e2b-template.json, which the release has built.
func (c *revived) checkTemplate(ctx context.Context, t *testing.T) {
	t.Helper()
	var made struct {
		SandboxID string
		MemoryMB  int
	}
	call := func(method, path, body string) {
		header := http.Header{"X-Api-Key": {"e2b_" + hex.EncodeToString([]byte(c.Key+":"+c.Secret))}, "Content-Type": {"application/json"}}
		if status, answer := c.request(ctx, t, method, path, []byte(body), header); status > http.StatusCreated || json.Unmarshal(answer, &made) != nil {
			t.Fatalf("%s %s: got %d %s", method, path, status, answer)
		}
	}
	call(http.MethodPost, "/sandboxes", `{"templateID": "built", "allow_internet_access": false}`)
	if call(http.MethodGet, "/sandboxes/"+made.SandboxID, ""); made.MemoryMB != 192 {
		t.Errorf("got a sandbox with %d MB, want the template's 192", made.MemoryMB)
	}
	// The start command needs a real shell, so it takes effect in the next container.
	box := c.client.Sandbox(made.SandboxID)
	installShell(ctx, t, box)
	_, err := box.Pause(ctx)
	must(t, "pause the template's sandbox", err)
	call(http.MethodPost, "/sandboxes/"+box.ID()+"/connect", `{"timeout": 60}`)
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "deleted": "pushed", "copied": "copied", "started": "variable"})
	must(t, "close the sandbox", box.Kill(ctx))
}

// checkLogin pulls a private image with the login that the script record has stored.
func (c *revived) checkLogin(ctx context.Context, t *testing.T) {
	t.Helper()
	hub := registry.New()
	hub.RequireTokens(http.StatusUnauthorized)
	hub.AddUser("someone", "canary-password")
	hub.Private("private", "someone")
	digest, err := hub.Push("private", "1", registry.Image{Files: map[string][]byte{"/true": busybox(t)}, Cmd: []string{"/true"}})
	must(t, "push a private image", err)
	server, err := hub.Listen("127.0.0.2:8610")
	must(t, "start the registry", err)
	defer server.Close()
	name := server.Host() + "/private@" + digest
	t.Cleanup(func() {
		if out, err := exec.Command("docker", "rmi", "--force", name).CombinedOutput(); err != nil {
			t.Errorf("remove %s: %v\n%s", name, err, out)
		}
	})
	c.succeeds(ctx, t, api.TaskRequest{Image: name, Pull: api.PullAlways})
}

func (c *revived) succeeds(ctx context.Context, t *testing.T, r api.TaskRequest) {
	t.Helper()
	task, err := c.client.Submit(ctx, r, api.SubmitOptions{})
	must(t, "submit a task of "+r.Image, err)
	if task, err = c.client.Wait(ctx, task.ID); err != nil || task.ExitCode == nil || *task.ExitCode != 0 {
		t.Errorf("%s: got %v, want the exit code 0: %v", r.Image, asJSON(t, task), err)
	}
}
