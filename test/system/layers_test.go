//go:build full

package system

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"ecs/proto/api"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	harness "ecs/test/harness/cluster"
	"ecs/test/harness/scale"
)

func onNode(name string) api.Placement {
	return api.Placement{Constraints: []string{"node.name==" + name}}
}

func TestLayers(t *testing.T) {
	t.Parallel()
	hub := registry.New()
	server, err := hub.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	t.Cleanup(func() { removeImage(t, server.Host()+"/resumed") })
	c := ownCluster(t, "--controls", "1", "--agents", "3", "--runtime", "direct", "--set", "a3.runtime=docker")
	push := func(t *testing.T, repo string, tars ...[]byte) string {
		image := progImage(t)
		image.Layers, image.Volumes = tars, map[string]struct{}{"/new/volume": {}}
		if _, err := hub.Push(repo, "1", image); err != nil {
			t.Fatal(err)
		}
		return server.Host() + "/" + repo + ":1"
	}
	t.Run("random stacks", func(t *testing.T) {
		for seed := range scale.Of(4, 60) {
			tars := layers.RandomStack(uint64(seed), 2+seed%7)
			c.sameTreeAsDocker(t, push(t, fmt.Sprint("random", seed), append(tars, tars[len(tars)-1])...))
		}
	})
	t.Run("merged layers", func(t *testing.T) {
		for seed := range scale.Of(1, 10) {
			if saved := c.sameTreeAsDocker(t, push(t, fmt.Sprint("tall", seed), layers.RandomStack(uint64(seed), 63)...)); saved.Layers != 50 {
				t.Errorf("the commit has %d layers, want 48, the merged one and the changes", saved.Layers)
			}
		}
	})
	t.Run("a resume fetches only the changes", func(t *testing.T) {
		pulled := push(t, "resumed", layers.Tar("one", []byte("1")), layers.Tar("two", []byte("2")))
		for _, node := range []string{"a1", "a3"} {
			for _, image := range []string{pulled, harness.Busybox} {
				b := c.idleOn(t, node, image)
				for range 2 {
					b.pause(t)
					b.resume(t)
					if _, err := b.Commands(t.Context()); err != nil || c.lastFetch(t, node) > 5000 {
						t.Errorf("%s has fetched %d bytes for a sandbox of %s (%v)", node, c.lastFetch(t, node), image, err)
					}
				}
				b.Kill(t.Context())
			}
		}
	})
	t.Run("a borrowed image is removed", func(t *testing.T) {
		const local = "ecs-test/borrowed:1"
		runOnHost(t, `id=$(docker create $1 true); docker export $id | docker import - $2; docker rm $id`, harness.Busybox, local)
		b := c.idleOn(t, "a2", local)
		saved := b.commit(t, "borrowed").Name
		b.Kill(t.Context())
		c.prints(t, "run", "--constraint", "node.name==a2", saved, "true")
		harness.Within(t, time.Minute, "the local image can be removed", func() bool {
			return exec.Command("sh", "-c", `docker rm -f $(docker ps -aq --filter ancestor=$0); docker rmi $0`, local).Run() == nil
		})
		c.prints(t, "run", "--constraint", "node.name==a2", saved, "true")
	})
}

func (c *cluster) idleOn(t *testing.T, node, image string) box {
	client, req := c.Client(t), api.TaskRequest{Image: image, Idle: true, Exec: true, Capabilities: "docker", Placement: onNode(node)}
	return box{client.Sandbox(c.Start(t, 0, req).ID), client}
}

// sameTreeAsDocker compares what docker run sees with a sandbox of the image. It also compares tasks of that sandbox's commit
// on the other nodes, which get the layers as the first has packed them again.
func (c *cluster) sameTreeAsDocker(t *testing.T, image string) *api.StoredImage {
	b := c.idleOn(t, "a1", image)
	defer b.Kill(t.Context())
	trees, saved := map[string]string{"a1": c.prints(t, "exec", b.ID(), "/prog", "tree")}, b.commit(t, "random")
	for _, node := range []string{"a2", "a3"} {
		other := c.idleOn(t, node, saved.Name)
		trees[node] = c.prints(t, "exec", other.ID(), "/prog", "tree")
		other.Kill(t.Context())
	}
	want := runOnHost(t, `docker pull -q $1 >/dev/null; docker run --rm --network none $1 /prog tree; docker rmi $1 >/dev/null`, image)
	for node, got := range trees {
		if diff := cmp.Diff(strings.Split(strings.TrimSpace(want), "\n"), strings.Split(got, "\n")); diff != "" {
			t.Fatalf("the files differ (-docker +%s):\n%s", node, diff)
		}
	}
	t.Logf("compared %d files", strings.Count(want, "\n"))
	return saved
}
