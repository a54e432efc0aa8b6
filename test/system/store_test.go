//go:build full

package system

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/store"
	harness "ecs/test/harness/cluster"
)

func hexSum(data string) string {
	sum := sha256.Sum256([]byte(data))
	return hex.EncodeToString(sum[:])
}

// TestResultsInAnObjectStore uses real containers and an S3 server. It runs alone, because it moves
// enough data to slow down the machine.
func TestResultsInAnObjectStore(t *testing.T) {
	const secret = "only-the-daemons-know-this"
	t.Setenv("AWS_ACCESS_KEY_ID", "test")
	t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
	c, s3 := harness.OwnWithStore(t, "--controls", "1", "--agents", "1")
	awaitStored := func(id string) {
		t.Helper()
		harness.Within(t, 2*time.Minute, "the result is in the store", func() bool { s := c.Task(0, id).Stored; return s != nil && *s })
	}

	// The attached caller gets more than an agent keeps, and so does the store.
	const lines = 5 << 20
	want := hexSum(strings.Repeat("0123456789abcde\n", lines))
	dir := t.TempDir()
	out, stderr, code := c.Ecsctl("run", "--max-output", "1GiB", "--output", "/out:"+dir, harness.Busybox, "sh", "-c",
		fmt.Sprintf("mkdir /out; yes 0123456789abcde | head -c %d | tee /out/f", 16*lines))
	file, err := os.ReadFile(filepath.Join(dir, "f"))
	if code != 0 || err != nil || hexSum(out) != want || hexSum(string(file)) != want {
		t.Fatalf("got %d, %d bytes of output, and a file of %d bytes (%v), want 80 MiB of each\n%s", code, len(out), len(file), err, stderr)
	}
	large := c.List(t)[0].ID
	awaitStored(large)

	spy := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("env; cat /proc/*/environ /proc/*/cmdline; ls /.ecs; echo end")})
	if seen := string(harness.Content(t, spy.Stdout)); !strings.Contains(seen, "PATH=") || strings.Contains(seen, secret) || strings.Contains(seen, s3.Endpoint) {
		t.Errorf("the task sees %q, want its own variables and nothing about the store", seen)
	}
	_, _, body := c.Call(0, http.MethodPost, "/v2/keys", `{"role":"run"}`)
	other := harness.DecodeJSON[api.Key](t, body)
	for _, path := range []string{"/output", "/outputs"} {
		if status, _, _ := c.WithKey(other.ID, other.Secret).Get(0, "/v2/tasks/"+large+path); status != http.StatusNotFound {
			t.Errorf("%s with another key: got %d, want 404", path, status)
		}
	}

	brief := c.Run(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("seq 100000"), Retention: api.Duration(2 * time.Second)})
	if brief.Stored == nil {
		t.Errorf("got no stored for %d bytes of output", brief.Stdout.Kept)
	}
	harness.Within(t, time.Minute, "the objects go with the task's record", func() bool {
		names, err := s3.Names()
		return err == nil && !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, brief.ID) })
	})

	s3.Set(store.Hanging)
	late := c.Await(t, c.Start(t, 0, api.TaskRequest{Image: harness.Busybox, Command: harness.Sh("seq 100000")}).ID, 2*time.Minute)
	if late.Stored == nil || *late.Stored || late.NotStoredBecause == "" {
		t.Errorf("while the store hangs: got stored %v because %q, want false with a reason", late.Stored, late.NotStoredBecause)
	}
	s3.Set(store.Failing)
	if out, stderr, code := c.Ecsctl("doctor"); code == 0 || !strings.Contains(out+stderr, "could not write a test object") {
		t.Errorf("doctor: got %d, want it to name the store's problem\n%s%s", code, out, stderr)
	}
	if _, _, metrics := c.Get(0, "/metrics"); !strings.Contains(string(metrics), "\necs_object_store_up 0") {
		t.Error("the metric ecs_object_store_up is not 0")
	}
	s3.Set(store.Working)
	awaitStored(late.ID)

	agent := c.Agents()[0]
	harness.Signal(t, agent.PID, syscall.SIGKILL)
	defer c.Restart(t, agent) // it removes its containers when the cluster is taken down
	harness.Within(t, 10*time.Second, "the agent is gone", func() bool { return !harness.Alive(agent.PID) })
	unreliable, breaks := breakDownloads(t, c, 30<<20)
	for id, want := range map[string]string{large: want, late.ID: late.Stdout.SHA256} {
		if out, stderr, code := unreliable.Ecsctl("logs", id); code != 0 || hexSum(out) != want {
			t.Errorf("logs of %s without its agent: got %d and %d bytes\n%s", id, code, len(out), stderr)
		}
	}
	if out, stderr, code := unreliable.Ecsctl("cp", large+":/out/f", "/dev/stdout"); code != 0 || hexSum(out) != want {
		t.Errorf("cp without the agent: got %d and %d bytes\n%s", code, len(out), stderr)
	}
	if n := breaks.Load(); n != 4 {
		t.Errorf("%d answers broke off, want two for each download of 80 MiB, which continues where it broke", n)
	}
}

// breakDownloads returns the cluster as it is seen through a proxy that closes the connection after so many
// bytes of an answer, and counts how often it does that.
func breakDownloads(t *testing.T, c *harness.Cluster, after int64) (*harness.Cluster, *atomic.Int64) {
	t.Helper()
	breaks := new(atomic.Int64)
	proxy := c.Proxy()
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(r *http.Response) error {
		if r.ContentLength > after {
			breaks.Add(1)
			r.Body = http.MaxBytesReader(nil, r.Body, after)
		}
		return nil
	}
	server := c.Serve(t, proxy)
	seen := *c
	seen.Endpoints = []string{server.URL}
	return &seen, breaks
}
