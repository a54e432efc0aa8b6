//go:build full

package system

import (
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

// as returns the cluster with a new key that has the role run.
func (c *cluster) as(t *testing.T, r api.KeyRequest) *cluster {
	t.Helper()
	r.Role = api.RoleRun
	key, err := c.Client(t).MakeKey(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return &cluster{c.WithKey(key.ID, key.Secret)}
}

func TestAKeyWithoutATeamKeepsAllThatItOwns(t *testing.T) {
	t.Parallel()
	admin := sharedCluster(t)
	old := admin.as(t, api.KeyRequest{Name: "rotated"})
	if _, err := old.Client(t).SetSecret(t.Context(), "TOKEN", api.SecretRequest{Value: "kept-secret"}); err != nil {
		t.Fatal(err)
	}
	sandbox, err := old.Client(t).OpenSandbox(t.Context(), api.TaskRequest{Image: harness.Busybox})
	if err != nil {
		t.Fatal(err)
	}
	b := box{Sandbox: sandbox}
	b.sh(t, "echo kept-file >/note")
	image := b.commit(t, "kept").Name
	b.pause(t)

	stdout, stderr, status := old.Ecsctl("keys", "rotate", "rotated")
	id, secret, ok := strings.Cut(strings.TrimSpace(stdout), ":")
	if status != 0 || !ok {
		t.Fatalf("got the status %d: %s%s", status, stdout, stderr)
	}
	admin.wantSaid(t, 0, []string{"keys", "update", id, "--expires", "1s"}, "Expires")
	renewed := &cluster{admin.WithKey(id, secret)}
	harness.Within(t, 10*time.Second, "the key has expired, and its use is recorded", func() bool {
		k, err := admin.Client(t).Key(t.Context(), id)
		return err == nil && k.Expired && k.LastUsed != ""
	})
	renewed.wantSaid(t, 1, []string{"tasks", "ls"}, "the key expired on")
	admin.wantSaid(t, 0, []string{"keys", "update", id, "--expires", "never"}, "never")

	old.wantSaid(t, 1, []string{"tasks", "ls"}, "replaced")
	renewed.wantSaid(t, 0, []string{"run", "--secret", "TOKEN", image, "sh", "-c", "echo $TOKEN $(cat /note)"},
		"kept-secret kept-file")
	b = box{Sandbox: renewed.Client(t).Sandbox(b.ID())}
	b.resume(t)
	if got := b.sh(t, "cat /note"); !strings.Contains(got, "kept-file") {
		t.Errorf("the resumed sandbox has %q", got)
	}
	if err := b.Kill(t.Context()); err != nil {
		t.Error(err)
	}
}
