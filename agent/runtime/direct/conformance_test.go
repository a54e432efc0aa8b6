//go:build engine || full

package direct_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/client"

	"ecs/agent/runtime"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/fence"
	"ecs/agent/runtime/runtimetest"
	"ecs/internal/task"
	"ecs/test/images"
)

// leave returns a shell script that creates the given files, prints "left", and then sleeps.
func leave(sleep string, files []runtimetest.File) string {
	var script strings.Builder
	for _, f := range files {
		switch dir := filepath.Dir(f.Path); {
		case f.Link != "":
			fmt.Fprintf(&script, "mkdir -p %s; ln -s %s %s\n", dir, f.Link, f.Path)
		case f.Content != "":
			fmt.Fprintf(&script, "mkdir -p %s; printf %%s '%s' >%s\n", dir, f.Content, f.Path)
		default:
			fmt.Fprintf(&script, "mkdir -p %s\n", f.Path)
		}
	}
	d, err := time.ParseDuration(sleep)
	if err != nil {
		panic(err)
	}
	fmt.Fprintf(&script, "printf left; sleep %d", int(d.Seconds()))
	return script.String()
}

func TestConformance(t *testing.T) {
	c := engine(t)
	runtimetest.Run(t, func(t *testing.T) runtimetest.Harness { return harness(t, c, newCluster(t, c), runtimeWith) })
}

// harness returns what the runtime conformance tests need to run against this package. Its functions that kill, remove
// and count containers use Docker's API, so they do not see containers that were started without Docker.
func harness(t *testing.T, c *client.Client, cluster string, start func(testing.TB, direct.Config) *direct.Runtime) runtimetest.Harness {
	cfg := direct.Config{Client: c, Cluster: cluster, Node: "n1", StateDir: stateDir(t)}
	one := start(t, cfg)
	return runtimetest.Harness{
		Runtime: one,
		Restart: func(t *testing.T) runtime.Runtime {
			if err := one.Close(t.Context()); err != nil {
				t.Error(err)
			}
			one = start(t, cfg)
			return one
		},
		Now:     fence.Boottime,
		Other:   start(t, direct.Config{Client: c, Cluster: cluster, Node: "n2", StateDir: stateDir(t)}),
		Image:   imageOf(t, c, images.Prog),
		Program: func(script ...string) []string { return append([]string{"prog"}, script...) },
		Leave: func(sleep string, files ...runtimetest.File) (runtime.Image, []string) {
			return imageOf(t, c, images.Busybox), []string{"sh", "-ec", leave(sleep, files)}
		},
		Missing: []string{"/no/such/command", "--flag"},
		Strike: func(t *testing.T, tok task.AttemptID, how runtimetest.Strike) {
			t.Helper()
			var err error
			switch how {
			case runtimetest.KillIt:
				err = c.ContainerKill(t.Context(), nameOf(tok), "KILL")
			case runtimetest.RemoveIt:
				err = c.ContainerRemove(t.Context(), nameOf(tok), container.RemoveOptions{Force: true})
			}
			if err != nil {
				t.Fatalf("%s: %v", how, err)
			}
		},
		KillWarm: func(t *testing.T) {
			t.Helper()
			warm := of(cluster, "n1")
			warm.Add("label", "ecs.parked=true")
			found, err := c.ContainerList(t.Context(), container.ListOptions{Filters: warm})
			if err != nil {
				t.Fatal(err)
			}
			for _, f := range found {
				if err := c.ContainerKill(t.Context(), f.ID, "KILL"); err != nil {
					t.Fatal(err)
				}
			}
		},
		Count: func(t *testing.T) int {
			list, err := c.ContainerList(t.Context(), container.ListOptions{All: true, Filters: of(cluster, "n1")})
			if err != nil {
				t.Fatal(err)
			}
			return len(list)
		},
	}
}
