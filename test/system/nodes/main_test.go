//go:build full

// Package nodes_test breaks and fills agents that have engines and disks of their own.
package nodes_test

import (
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/proto/api"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/engine"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// stage is a cluster with a registry, which has the image app.
type stage struct {
	*harness.Cluster
	t       *testing.T
	engines []*engine.Engine
	hub     string
	stopHub func()
	app     string
}

const diskSize = 1 << 30

// newStage starts agents with disks of diskSize. ECS_TEST_CURRENT_ENGINE selects engines with the containerd image store.
func newStage(t *testing.T, agents int, flags ...string) *stage {
	t.Helper()
	hub := registry.StartDistribution(t, nil)
	s := &stage{t: t, hub: hub.Host, stopHub: hub.Stop}
	s.app = s.push("app", nil)
	for range agents {
		e := engine.Start(t, engine.Options{Disk: diskSize, Current: engine.CurrentIsWanted()})
		e.Reach(t, s.hub)
		s.engines = append(s.engines, e)
	}
	s.Cluster = harness.OwnWithEngines(t, s.engines, append([]string{"--controls", "1", "--set", "agent.cpus=2", "--set", "agent.default_registry=" + s.hub}, flags...)...)
	return s
}

// push stores an image with busybox as /bin/sh and /bin/sleep, and returns its name.
func (s *stage) push(name string, more map[string][]byte) string {
	s.t.Helper()
	busybox, err := os.ReadFile("/bin/busybox")
	s.must(err)
	files := map[string][]byte{"/bin/sh": busybox, "/bin/sleep": busybox, "/name": []byte(name)}
	maps.Copy(files, more)
	ref := s.hub + "/team/" + name + ":1"
	_, err = registry.PushTo(s.t.Context(), ref, "", "", registry.Image{Files: files, Env: []string{"PATH=/bin"}})
	s.must(err)
	return ref
}

// pushLarge stores an image of so many megabytes, of which the given number cannot be compressed.
func (s *stage) pushLarge(name string, megabytes, random int) string {
	data := make([]byte, megabytes*1e6)
	rand.NewChaCha8([32]byte{}).Read(data[:random*1e6])
	return s.push(name, map[string][]byte{"/data": data})
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// team returns the stage as a new team sees it.
func (s *stage) team(name string, flags ...string) *stage {
	s.t.Helper()
	key := harness.DecodeJSON[struct{ ID, Secret string }](s.t, []byte(s.prints(append([]string{"keys", "create", "--json", "--name", name, "--role", "run", "--team", name}, flags...)...)))
	own := *s
	own.Cluster = s.WithKey(key.ID, key.Secret)
	return &own
}

// prints runs ecsctl, which must succeed.
func (s *stage) prints(args ...string) string {
	s.t.Helper()
	out, stderr, code := s.Ecsctl(args...)
	if code != 0 {
		s.t.Fatalf("ecsctl %q: got %d %s%s", args, code, out, stderr)
	}
	return strings.TrimSpace(out)
}

// sleeps returns the request for an at_most_once task that sleeps for that many seconds.
func (s *stage) sleeps(seconds string) api.TaskRequest {
	return api.TaskRequest{Image: s.app, Command: []string{"sleep", seconds}, Delivery: api.DeliveryAtMostOnce}
}

// batch runs items that must all succeed.
func (s *stage) batch(req api.TaskRequest, items int) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Minute)
	defer cancel()
	client := s.Client(s.t)
	b, err := client.SubmitBatch(ctx, api.BatchRequest{Task: req}, make([]api.BatchItem, items), "")
	s.must(err)
	var failed []string
	for r, err := range client.FollowBatch(ctx, b.ID, api.ResultOptions{Unsuccessful: true}) {
		s.must(err)
		failed = append(failed, r.Outcome+": "+r.Reason)
	}
	if len(failed) > 0 {
		s.t.Errorf("%d of %d items have failed, the first as %s", len(failed), items, failed[0])
	}
}

// runsOn reports whether an agent runs the image app.
func (s *stage) runsOn(agent string) bool {
	_, _, code := s.Ecsctl("run", "--constraint", "node.name=="+agent, s.app, "sleep", "0")
	return code == 0
}

// node returns an agent.
func (s *stage) node(name string) api.Node {
	nodes := s.ListNodes(s.t)
	return nodes[slices.IndexFunc(nodes, func(n api.Node) bool { return n.Name == name })]
}

// unpacked returns the copies of a file of images on an engine's disk.
func (s *stage) unpacked(e *engine.Engine, file string) []string {
	s.t.Helper()
	copies, _ := filepath.Glob(filepath.Join(e.Dir, "*/ecs-layers@*/*", file))
	classic, _ := filepath.Glob(filepath.Join(e.Dir, "lib/overlay2/*/diff", file))
	current, _ := filepath.Glob(filepath.Join(e.Dir, "*/*overlayfs/snapshots/*/fs", file))
	if copies = slices.Concat(copies, classic, current); len(copies) == 0 {
		s.t.Fatalf("the node has no %s", file)
	}
	return copies
}

func (s *stage) metrics(n harness.Node) string {
	resp, err := http.Get(n.Health + "/metrics")
	s.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	s.must(err)
	return string(text)
}

func (s *stage) contains(text string, wants ...string) {
	s.t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			s.t.Errorf("%q is missing in: %.3000s", want, text)
		}
	}
}
