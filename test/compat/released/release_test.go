package released

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"ecs/proto/api"
	"ecs/test/compat/released/releases"
)

// release gives access to the files of a release in testdata.
type release releases.Release

// each runs a subtest for every release.
func each(t *testing.T, test func(*testing.T, release)) {
	t.Helper()
	releases.Each(t, func(t *testing.T, r releases.Release) { test(t, release(r)) })
}

// eachWith runs a subtest for every release that has a file.
func eachWith(t *testing.T, file string, test func(*testing.T, release)) {
	t.Helper()
	for _, r := range releases.All() {
		if r := release(r); r.has(file) {
			t.Run(r.Number, func(t *testing.T) { test(t, r) })
		}
	}
}

// eachSince runs a subtest for every release that has a log version.
func eachSince(t *testing.T, logVersion uint32, test func(*testing.T, release)) {
	t.Helper()
	for _, r := range releases.All() {
		if r.LogVersion >= logVersion {
			t.Run(r.Number, func(t *testing.T) { test(t, release(r)) })
		}
	}
}

// A folder that is missing in the list of releases would never be tested.
func TestEveryRecordedReleaseIsListed(t *testing.T) {
	found, err := filepath.Glob(filepath.Join("testdata", "*", openAPI))
	var want []string
	for _, r := range releases.All() {
		want = append(want, release(r).path(openAPI))
	}
	if slices.Sort(want); err != nil || !slices.Equal(found, want) {
		t.Errorf("got %v, want those of package releases, %v: %v", found, want, err)
	}
}

func (r release) path(name string) string { return filepath.Join("testdata", r.Commit, name) }

func (r release) has(name string) bool { return !slices.Contains(r.Lacks, name) }

func (r release) read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(r.path(name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func readJSON[T any](t *testing.T, r release, name string) (v T) {
	t.Helper()
	if err := json.Unmarshal(r.read(t, name), &v); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return v
}

// savedSandbox is the idempotency key of the running sandbox that has only periodic saves.
const savedSandbox = "running-saved"

// task returns the recorded task with an idempotency key.
func (r release) task(t *testing.T, key string) api.Task {
	t.Helper()
	tasks := readJSON[[]api.Task](t, r, "tasks.json")
	i := slices.IndexFunc(tasks, func(task api.Task) bool { return task.IdempotencyKey == key })
	if i < 0 {
		t.Fatalf("tasks.json has no task with the key %s", key)
	}
	return tasks[i]
}

// unpack returns a directory with the files of the killed cluster. They get the current time, because
// an agent deletes output whose files are older than its retention.
func (r release) unpack(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "dev")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("tar", "-xzSmf", r.path("cluster-killed.tar.gz"), "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("unpack the killed cluster: %v\n%s", err, out)
	}
	return dir
}

func must(t *testing.T, what string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}
