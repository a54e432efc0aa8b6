//go:build full

package released

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/version"
	"ecs/proto/api"
	"ecs/test/compat/hostlist"
	"ecs/test/images"
)

const (
	// pausedFile has the id of the paused sandbox, its tokens, and a link to its port 8000.
	pausedFile = "paused.json"
	// hostsSandbox is the idempotency key of the running sandbox with a list of hosts.
	hostsSandbox = "running-hosts"
)

// checkPaused resumes the paused sandbox, and reaches it in each way that the release has handed out.
func (c *revived) checkPaused(ctx context.Context, t *testing.T) {
	t.Helper()
	old := readJSON[struct{ SandboxID, EnvdAccessToken, TrafficAccessToken, Link string }](t, c.from, pausedFile)
	box := c.client.Sandbox(old.SandboxID)
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "written": "paused", "later": "later"}) // it has auto_resume
	installShell(ctx, t, box)
	_, err := box.Run(ctx, api.ExecRequest{Command: []string{"/bin/sh", "-c", "cd /srv; printf $S >page; httpd -p 8000; httpd -p 8001"}})
	must(t, "start two servers", err)
	link, err := url.Parse(old.Link)
	must(t, "parse the link", err)
	for _, tt := range []struct {
		name, path string
		header     http.Header
		opens      bool
	}{
		{"the link", link.Path + "page", http.Header{"Host": {link.Host}}, true},
		{"no link", "/page", http.Header{"Host": {link.Host}}, false},
		{"the public port", "/page", http.Header{"Host": {strings.Replace(link.Host, "8000", "8001", 1)}}, true},
		{"the traffic token", "/page", http.Header{"Host": {link.Host}, "E2b-Traffic-Access-Token": {old.TrafficAccessToken}}, true},
		{"the access token", "/files?path=/srv/page", http.Header{"E2b-Sandbox-Id": {box.ID()}, "X-Access-Token": {old.EnvdAccessToken}}, true},
	} {
		if status, answer := c.request(ctx, t, http.MethodGet, tt.path, nil, tt.header); (string(answer) == "secret") != tt.opens {
			t.Errorf("with %s: got %d %s, want the sandbox's secret variable: %t", tt.name, status, answer, tt.opens)
		}
	}
	if c.from.LogVersion < state.LogVersionPortLinks {
		if err := box.RevokeLinks(ctx); !errors.Is(err, &api.Problem{Code: api.CodeUpgrade}) {
			t.Errorf("got %v for a revocation of links before the upgrade is finalized", err)
		}
	}
	_, err = box.Pause(ctx)
	must(t, "pause the sandbox", err)
}

// checkRevocation finalizes the upgrade, and revokes the link and the traffic token that the release has handed out.
func (c *revived) checkRevocation(ctx context.Context, t *testing.T) {
	t.Helper()
	old := readJSON[struct{ SandboxID, TrafficAccessToken, Link string }](t, c.from, pausedFile)
	link, err := url.Parse(old.Link)
	must(t, "parse the link", err)
	if c.from.LogVersion < version.Log {
		c.ecsctl(t, "cluster", "upgrade", "finalize")
	}
	box := c.client.Sandbox(old.SandboxID)
	must(t, "revoke the links", box.RevokeLinks(ctx))
	for path, token := range map[string]string{link.Path + "page": "", "/page": old.TrafficAccessToken} {
		until(ctx, t, func() string { // another control node may have made the change
			header := http.Header{"Host": {link.Host}, "E2b-Traffic-Access-Token": {token}}
			if status, answer := c.request(ctx, t, http.MethodGet, path, nil, header); status != http.StatusUnauthorized {
				return fmt.Sprintf("got %d %s with a revoked token", status, answer)
			}
			return ""
		})
	}
	must(t, "close the sandbox", box.Kill(ctx))
}

// checkHosts resumes the sandbox that has lost its container with the cluster. It must have the files of its last
// pause, and the list of hosts that it got after that.
func (c *revived) checkHosts(ctx context.Context, t *testing.T) {
	t.Helper()
	lost := c.untilPaused(ctx, t, hostsSandbox)
	box := c.client.Sandbox(lost.ID)
	_, err := box.Resume(ctx, 0)
	must(t, "resume the lost sandbox", err)
	must(t, "acknowledge the loss", box.AcknowledgeRollback(ctx, lost.Rollback))
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "written": hostsSandbox})
	installShell(ctx, t, box)
	hostlist.Check(ctx, t, box, "a.listed.invalid", "dropped.invalid")
	must(t, "close the sandbox", box.Kill(ctx))
	if out, err := c.try("--context", "listed", "run", "--allow-host", "dropped.invalid", images.Demo, "true"); err == nil || !strings.Contains(out, "*.listed.invalid") {
		t.Errorf("got %v and %q for a host that the key may not reach, want a refusal that names its list", err, out)
	}
}

// checkPeriodicSave uses the lost sandbox that was never paused. It must report its rollback once, and then have the files
// of its last periodic save, and its stored secrets.
func (c *revived) checkPeriodicSave(ctx context.Context, t *testing.T) {
	t.Helper()
	lost, savedAt := c.untilPaused(ctx, t, savedSandbox), c.from.task(t, savedSandbox).SavedAt.Add(c.by)
	if lost.Paused.Cause != api.PauseLost || lost.Rollback == nil || !lost.Rollback.To.Equal(savedAt) {
		t.Errorf("got %v, want a rollback to the save of %v", asJSON(t, lost), savedAt)
	}
	box := c.client.Sandbox(lost.ID)
	if _, err := box.Stat(ctx, "/"); !errors.Is(err, &api.Problem{Code: api.CodeRolledBack}) {
		t.Errorf("got %v for the first call, want %s", err, api.CodeRolledBack)
	}
	hasFiles(ctx, t, box, map[string]string{"pushed": "pushed", "written": savedSandbox})
	installShell(ctx, t, box)
	c.checkSecrets(ctx, t, box)
	must(t, "close the sandbox", box.Kill(ctx))
}

// untilPaused returns the recorded sandbox with an idempotency key once the cluster has noticed the loss of its container.
func (c *revived) untilPaused(ctx context.Context, t *testing.T, key string) (task *api.Task) {
	t.Helper()
	id := c.from.task(t, key).ID
	until(ctx, t, func() string {
		var err error
		if task, err = c.client.Get(ctx, id); err != nil || task.Paused == nil {
			return fmt.Sprintf("got %v, want the lost sandbox to be paused: %v", asJSON(t, task), err)
		}
		return ""
	})
	return task
}

// hasFiles compares all files in /srv, by their names.
func hasFiles(ctx context.Context, t *testing.T, box *api.Sandbox, want map[string]string) {
	t.Helper()
	entries, err := box.ReadDir(ctx, "/srv")
	must(t, "list /srv", err)
	got := make(map[string]string)
	for _, entry := range entries {
		file, err := box.ReadFile(ctx, entry.Path)
		must(t, "open "+entry.Path, err)
		content, err := io.ReadAll(file)
		file.Close()
		must(t, "read "+entry.Path, err)
		got[path.Base(entry.Path)] = string(content)
	}
	if !maps.Equal(got, want) {
		t.Errorf("got the files %q in the sandbox %s, want %q", got, box.ID(), want)
	}
}

// installShell replaces the /bin/sh of the recorded images, which does nothing, with this machine's busybox.
func installShell(ctx context.Context, t *testing.T, box *api.Sandbox) {
	t.Helper()
	must(t, "install a shell", box.WriteFile(ctx, "/bin/sh", busybox(t)))
}

func busybox(t *testing.T) []byte {
	t.Helper()
	program, err := os.ReadFile("/bin/busybox")
	must(t, "read busybox", err)
	return program
}
