//go:build engine || full

package direct_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/fence"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/test/harness/programs"
	"ecs/test/images"
)

var (
	// initBinary is the path of the ecs-init that runs in the tests' containers.
	initBinary  string
	fenceClient *fence.Client
)

// installInit builds ecs-init and ecs-helper when the first test needs them.
var installInit = sync.OnceValue(func() error {
	return programs.Install(context.Background(), filepath.Dir(initBinary), "ecs/cmd/ecs-init", "ecs/cmd/ecs-helper")
})

func TestMain(m *testing.M) { os.Exit(setUp(m)) }

func setUp(m *testing.M) int {
	dir, err := os.MkdirTemp("", "ecs-docker-test-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	initBinary = filepath.Join(dir, "ecs-init")
	ctx, cancel := context.WithCancel(context.Background())
	log := slog.New(slog.DiscardHandler)
	fenceClient = fence.New(filepath.Join(dir, "fence"), log)
	server := fence.NewServer(fence.ServerConfig{Socket: filepath.Join(dir, "fence"), StateDir: filepath.Join(dir, "entries"), Log: log})
	var both sync.WaitGroup
	for _, run := range []func(context.Context) error{server.Run, fenceClient.Run} {
		both.Go(func() {
			if err := run(ctx); err != nil && ctx.Err() == nil {
				fmt.Fprintln(os.Stderr, "fence:", err)
			}
		})
	}
	code := m.Run()
	cancel()
	both.Wait()
	return code
}

// engine returns a client of this machine's engine, and makes sure that the engine has the test images. The test fails
// if no engine responds.
func engine(t testing.TB) *client.Client {
	t.Helper()
	c, err := client.NewClientWithOpts(client.FromEnv, client.WithAPIVersionNegotiation())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	if _, err := c.Ping(ctx); err != nil {
		t.Fatalf("no Docker Engine answers (%v); run: test/scripts/setup/engine.sh up", err)
	}
	if err := images.Ensure(ctx, c); err != nil {
		t.Fatal(err)
	}
	return c
}

// skipUnlessRoot skips the test unless it runs as root. Tests that send signals to a container's PID 1 call it first.
func skipUnlessRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("sending a signal to a container's init needs root")
	}
}

var clusters atomic.Int64

// newCluster returns a new cluster name for this test. When the test ends, everything that the cluster has left on the
// engine is removed.
func newCluster(t testing.TB, c *client.Client) string {
	// The name begins with the counter, so that names differ within their first 8 characters. Only those characters go
	// into the name of the cluster's Docker network.
	cluster := fmt.Sprintf("%02x%06x", clusters.Add(1)%256, time.Now().UnixMilli()%0xffffff)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if _, err := direct.Cleanup(ctx, c, cluster); err != nil {
			t.Error(err)
		}
	})
	return cluster
}

func newRuntime(t testing.TB, c *client.Client, cluster, node string, egress bool) *direct.Runtime {
	return runtimeWith(t, direct.Config{Client: c, Cluster: cluster, Node: node, Egress: egress, Reach: denying(denied),
		StateDir: stateDir(t)})
}

// runtimeWith makes a runtime that is closed at the end of the test.
func runtimeWith(t testing.TB, cfg direct.Config) *direct.Runtime {
	if err := installInit(); err != nil {
		t.Fatal(err)
	}
	cfg.InitBinary = initBinary
	if os.Geteuid() == 0 { // The fence serves only root.
		cfg.Fence = fenceClient
	}
	if cfg.Metrics == nil {
		cfg.Metrics = measure.Discard()
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.NewTextHandler(t.Output(), nil))
	}
	r := direct.New(cfg)
	t.Cleanup(func() { r.Close(context.Background()) })
	return r
}

// stateDir returns a new directory for direct.Config.StateDir. The test fails if files of an attempt are still in the
// directory at the end of the test.
func stateDir(t testing.TB) string {
	dir := filepath.Join(t.TempDir(), "containers")
	t.Cleanup(func() {
		left, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Error(err)
		}
		for _, e := range left {
			// Files with the names below belong to no single task, so they may remain. The prefix "template-" marks
			// reference containers, the long-lived containers whose configuration is copied for new ones. That prefix
			// can't be changed, because existing nodes have it on disk.
			if !strings.HasPrefix(e.Name(), "init-") && !strings.HasPrefix(e.Name(), "helper-") && !strings.HasPrefix(e.Name(), "template-") && e.Name() != "offline" {
				t.Errorf("left in the state directory: %s", e.Name())
			}
		}
	})
	return dir
}

// imageOf returns the named test image in the form that Create needs.
func imageOf(t testing.TB, c *client.Client, name string) runtime.Image {
	t.Helper()
	found, err := c.ImageInspect(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	return runtime.Image{ID: found.ID, Digest: found.ID}
}

func of(cluster, node string) filters.Args {
	return filters.NewArgs(filters.Arg("label", "ecs.cluster="+cluster), filters.Arg("label", "ecs.node="+node))
}

func clusterLabel(cluster string) filters.Args {
	return filters.NewArgs(filters.Arg("label", "ecs.cluster="+cluster))
}

func nameOf(tok task.AttemptID) string { return fmt.Sprintf("ecs-%s-%d", tok.Task, tok.Attempt) }
