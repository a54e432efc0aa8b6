//go:build full

package system

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"ecs/ops/devcluster"
	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
)

func TestAStoreIsSetAndEmptiedWhileTheClusterRuns(t *testing.T) {
	c, store := harness.Own(t, "--object-store", "none", "--controls", "1", "--agents", "1"), t.TempDir()
	ecsctl := func(code int, want string, args ...string) {
		t.Helper()
		if out, errOut, got := c.Ecsctl(args...); got != code || !strings.Contains(out+errOut, want) {
			t.Fatalf("ecsctl %v: got %d %s %s, want %d and %q", args, got, out, errOut, code, want)
		}
	}
	// hasOutput reports whether a large file is below dir, in a path that contains part.
	hasOutput := func(dir, part string) (found bool) {
		_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error { // files may vanish meanwhile
			found = found || err == nil && strings.Contains(path, part) && info.Size() > 100_000
			return nil
		})
		return found
	}
	runAndRemove := func(dir, part string, between func()) {
		t.Helper()
		id := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("head -c 900000 /dev/urandom")}).ID
		if !hasOutput(dir, part) {
			t.Fatalf("the output is not in %s", dir)
		}
		between()
		ecsctl(0, id, "tasks", "rm", id)
		harness.Within(t, 10*time.Second, "the output is deleted", func() bool { return !hasOutput(dir, part) })
	}
	runAndRemove(c.Dir, "/spool/", func() {})
	ecsctl(1, "cannot be changed", "cluster", "set", "object_store=file://"+store+"/missing/mount")
	ecsctl(0, store, "cluster", "set", "object_store=file://"+store)
	harness.Within(t, 10*time.Second, "the cluster's directory", func() bool { made, _ := filepath.Glob(store + "/*"); return len(made) > 0 })
	runAndRemove(store, "", func() {
		ecsctl(1, "would become unreadable", "cluster", "unset", "object_store")
		ecsctl(0, "", "cluster", "sweep", "--yes")
		if !hasOutput(store, "") {
			t.Error("the sweep has deleted the result of a known task")
		}
	})
	ecsctl(0, "default", "cluster", "unset", "object_store")
}

// The harness checks at the end that `ecsctl dev down` has removed the directory with the store.
func TestADevClusterHasAStoreInItsDirectory(t *testing.T) {
	c, other := harness.Own(t, "--controls", "1", "--agents", "1"), t.TempDir()
	wantStore := func(want string, change ...string) {
		t.Helper()
		if _, said, code := c.Ecsctl(change...); code != 0 {
			t.Fatalf("ecsctl %v: %s", change, said)
		}
		harness.Within(t, 10*time.Second, "dev status shows the store "+want, func() bool {
			out, _, _ := c.Ecsctl("dev", "status", "--json", "--dir", c.Dir)
			return harness.DecodeJSON[devcluster.Status](t, []byte(out)).ObjectStore == want
		})
	}
	wantStore("file://"+other, "cluster", "set", "object_store=file://"+other)
	wantStore("", "cluster", "set", "object_store=")
	wantStore("file://"+c.Dir+"/objects", "cluster", "unset", "object_store")
	id := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("seq 10000")}).ID
	harness.Within(t, time.Minute, "the output is in the store", func() bool {
		objects, _ := filepath.Glob(c.Dir + "/objects/*/" + id + "/stdout-*")
		return len(objects) > 0
	})
}
