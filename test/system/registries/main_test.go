//go:build full

// Package registries_test runs tasks from registries that behave oddly, throttle or fail.
//
// Docker Engine decides what a task must be able to run: each odd registry is first pulled with the engine. With
// ECS_TEST_CURRENT_ENGINE=1, the tests use a current engine with the containerd image store.
package registries_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"ecs/proto/api"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// agents has the name of each agent of a stage by its runtime. With the runtime docker, Docker Engine starts the
// containers, as it does for gVisor.
var agents = map[string]string{"default": "a1", "docker": "a2"}

// stage is a cluster with one agent for each runtime. Its engine is its own, so no image is left on the machine.
type stage struct {
	*harness.Cluster
	admin   *harness.Cluster
	engine  *engine.Engine
	program []byte // testdata/cat.c, compiled
}

// newStage starts a stage. The flags are those of `ecsctl dev up`.
func newStage(t *testing.T, flags ...string) *stage {
	t.Helper()
	s := &stage{program: compile(t)}
	s.engine = engine.Start(t, engine.Options{
		Current: engine.CurrentIsWanted(),
		Flags:   []string{"--max-concurrent-downloads=100"}, // A slow registry must not delay the other ones.
	})
	own := []string{"--controls", "1", "--warm-count", "0", "--set", "agent.cpus=8", "--set", "a2.runtime=docker"}
	s.Cluster = harness.OwnWithEngines(t, []*engine.Engine{s.engine, s.engine}, append(own, flags...)...)
	s.admin = s.Cluster
	return s
}

func compile(t *testing.T) []byte {
	t.Helper()
	file := filepath.Join(t.TempDir(), "cat")
	gcc := exec.Command("gcc", "-static", "-nostdlib", "-fno-stack-protector", "-Os", "-o", file, "testdata/cat.c")
	if out, err := gcc.CombinedOutput(); err != nil {
		t.Fatalf("compile the program of the images: %v\n%s", err, out)
	}
	program, err := os.ReadFile(file)
	must(t, err)
	return program
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newOwner returns the stage as a new API key sees it.
func (s *stage) newOwner(t *testing.T) *stage {
	t.Helper()
	_, _, body := s.admin.Call(0, "POST", "/v2/keys", map[string]any{"role": "run", "name": "owner"})
	key := harness.DecodeJSON[struct{ ID, Secret string }](t, body)
	if key.Secret == "" {
		t.Fatalf("create a key: got %s", body)
	}
	own := *s
	own.Cluster = s.WithKey(key.ID, key.Secret)
	return &own
}

// request returns a task that prints the text of an image; see image.text.
func request(name string) api.TaskRequest {
	return api.TaskRequest{
		Image:     name,
		Command:   []string{"/cat", "/lower", "/upper"},
		Resources: api.Resources{CPU: 100, Memory: 32 << 20},
	}
}

// on restricts a task to one agent.
func on(agent string, req api.TaskRequest) api.TaskRequest {
	req.Placement.Constraints = []string{"node.name==" + agent}
	return req
}

// printed checks that a finished task has run the image.
func printed(t *testing.T, got api.Task, img *image) {
	t.Helper()
	if got.Outcome != api.OutcomeExited {
		t.Fatalf("got %s after %d attempts: %s", got.Outcome, len(got.Attempts), got.Reason)
	}
	if out := string(harness.Content(t, got.Stdout)); out != img.text() {
		t.Errorf("got the output %q, want %q", out, img.text())
	}
}

// batch runs items that must all succeed.
func (s *stage) batch(t *testing.T, req api.TaskRequest, items int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	client := s.Client(t)
	b, err := client.SubmitBatch(ctx, api.BatchRequest{Task: req}, make([]api.BatchItem, items), "")
	must(t, err)
	var failed []string
	for r, err := range client.FollowBatch(ctx, b.ID, api.ResultOptions{Unsuccessful: true}) {
		must(t, err)
		failed = append(failed, r.Outcome+": "+r.Reason)
	}
	if len(failed) > 0 {
		t.Errorf("%d of %d items have failed, the first as %s", len(failed), items, failed[0])
	}
}

// together runs subtests at the same time. They mostly wait, so they should not count towards the flag -parallel.
func together(t *testing.T, tests map[string]func(*testing.T)) {
	var running sync.WaitGroup
	for name, test := range tests {
		running.Go(func() { t.Run(name, test) })
	}
	running.Wait()
}
