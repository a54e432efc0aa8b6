//go:build full

package system

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
	"ecs/test/images"
)

func TestCommits(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a")
	if err := images.EnsureTree(t.Context(), harness.Engine); err != nil {
		t.Fatal(err)
	}
	t.Run("in a row", c.commitsInARow)
	t.Run("near the quota", c.savesNearTheQuota)
	t.Run("with a killed agent", c.commitWithAKilledAgent)
}

func (b box) commit(t *testing.T, name string) *api.StoredImage {
	t.Helper()
	image, err := b.Commit(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// commitsInARow changes files at random, and goes on in a sandbox of their image. The long tests make more
// commits than an image can have layers.
func (c *cluster) commitsInARow(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{Image: images.Tree, Capabilities: "docker"})
	for i := range scale.Of(3, 150) {
		want := b.sh(t, images.MutateTree(1000+i, 40)+" && "+images.ListTree+" >/dev/shm/tree && cat /dev/shm/tree")
		image := b.commit(t, "tree")
		b.sh(t, images.ListTree+" | cmp - /dev/shm/tree") // the sandbox goes on unchanged
		if err := b.Kill(t.Context()); err != nil {
			t.Fatal(err)
		}
		b = c.openBox(t, api.TaskRequest{Image: image.Name, Capabilities: "docker"})
		if !strings.HasPrefix(want, `"/bin" `) {
			t.Fatalf("the list of files was cut off after %d commits", i)
		}
		if diff := cmp.Diff(strings.Split(want, "\n"), strings.Split(b.sh(t, images.ListTree), "\n")); diff != "" {
			t.Fatalf("commit %d, with %d layers, has other files (-sandbox +image):\n%s", i+1, image.Layers, diff)
		}
		t.Logf("commit %d has %d files in %d layers", i+1, strings.Count(want, "\n"), image.Layers)
	}
}

// savesNearTheQuota deletes so much that a merge of the layers would be worth it. The quota has no room for one.
func (c *cluster) savesNearTheQuota(t *testing.T) {
	status, _, body := c.Call(0, http.MethodPost, "/v2/keys", `{"role":"run","max_stored":"26MiB"}`)
	if status != http.StatusCreated {
		t.Fatalf("got %d %s", status, body)
	}
	key := harness.DecodeJSON[api.Key](t, body)
	b := (&cluster{c.WithKey(key.ID, key.Secret)}).openBox(t, api.TaskRequest{})
	want := b.sh(t, "head -c 10000000 /dev/urandom >/kept; head -c 10000000 /dev/urandom >/deleted; md5sum /kept")
	b.commit(t, "large")
	if err := b.client.RemoveImage(t.Context(), "large", ""); err != nil {
		t.Fatal(err)
	}
	b.sh(t, "rm /deleted")
	if _, err := b.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Resume(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	if got := b.sh(t, "test ! -e /deleted && md5sum /kept"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func (c *cluster) commitWithAKilledAgent(t *testing.T) {
	b := c.openBox(t, api.TaskRequest{})
	before, container := b.commit(t, "killed"), c.ContainerOf(t, b.ID())
	// A file that keeps changing is copied during the freeze.
	b.sh(t, "fallocate -l 4G /slow")
	b.sh(t, "sleep 1000 >/dev/null 2>&1 & while touch -c /slow; do sleep 0.1; done >/dev/null 2>&1 &")
	ctx, giveUp := context.WithCancel(t.Context())
	var committing sync.WaitGroup
	defer committing.Wait()
	defer giveUp()
	committing.Go(func() {
		if _, err := b.Commit(ctx, "killed"); err == nil {
			t.Error("the commit has succeeded without the agent")
		}
	})
	agent := c.Agents()[0]
	spools := filepath.Join(c.Dir, agent.Name, "data", "saves")
	harness.Within(t, time.Minute, "the sandbox is frozen for the copy, and not just for the instant before it", func() bool {
		copies, _ := filepath.Glob(spools + "/*") // the pattern is valid
		return slices.ContainsFunc(copies, func(name string) bool { info, err := os.Stat(name); return err == nil && info.Size() > 1<<20 }) && container.Frozen()
	})
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	giveUp()
	committing.Wait()
	if !container.Frozen() {
		t.Fatal("the agent was killed too late")
	}
	c.Restart(t, agent)
	b.sh(t, "pidof sleep && rm /slow && echo after >/file")
	harness.Within(t, time.Minute, "the copy of the files is removed", func() bool {
		left, err := os.ReadDir(spools)
		return err == nil && len(left) == 0
	})
	c.openBox(t, api.TaskRequest{Image: before.Name}).sh(t, "test ! -e /slow")
	c.openBox(t, api.TaskRequest{Image: b.commit(t, "killed").Name}).sh(t, "grep after /file")
}
