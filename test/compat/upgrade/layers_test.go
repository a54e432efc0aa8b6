//go:build full

package upgrade

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"ecs/proto/api"
	"ecs/test/compat/released/releases"
	"ecs/test/fake/layers"
	"ecs/test/fake/registry"
	"ecs/test/images"
)

func TestAnUpgradedAgentDownloadsNoLayerAgain(t *testing.T) {
	all := releases.All()
	old, err := builds.released(life, all[len(all)-1], "...")
	must(t, "build the release", err)
	fresh := today(t)
	ctx, cancel := context.WithTimeout(life, 5*stepWithin)
	defer cancel()
	hub := registry.New()
	server, err := hub.Listen("127.0.0.1:0")
	must(t, "start the registry", err)
	defer server.Close()
	removePulledImages(t, server.Host())
	c := start(t, old, "--controls", "1", "--warm-count", "0", "--set", "a2.runtime=docker")
	client, err := c.Client()
	must(t, "make a client", err)
	defer client.Close()

	busybox, err := images.BusyboxTar(ctx)
	must(t, "pack busybox", err)
	pusher := registry.NewPusher(server.Host())
	// run runs the image with these layers on an agent, and returns the digests of the blobs that were downloaded.
	run := func(n *node, repo string, stack []layers.Layer) (downloaded []string) {
		t.Helper()
		name, err := pusher.Push(ctx, repo, stack...)
		must(t, "push an image", err)
		before := len(hub.Requests())
		onAgent := api.Placement{Constraints: []string{"node.name==" + n.Name}}
		req := api.TaskRequest{Image: name, Command: []string{"cat", "/own"}, Placement: onAgent}
		got, err := client.Submit(ctx, req, api.SubmitOptions{})
		must(t, "submit a task", err)
		got, err = client.Wait(ctx, got.ID)
		must(t, "wait for a task", err)
		if got.ExitCode == nil || *got.ExitCode != 0 {
			t.Fatalf("%s on %s, version %s: got %s: %s", repo, n.Name, n.runs.version, got.Outcome, got.Reason)
		}
		for _, request := range hub.Requests()[before:] {
			if digest, isBlob := strings.CutPrefix(request, "GET /v2/"+repo+"/blobs/"); isBlob {
				downloaded = append(downloaded, digest)
			}
		}
		return downloaded
	}
	blobOf := func(l layers.Layer) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(l.Gzip)) }

	// Each agent has layers of its own, because both use the same engine.
	stacks := map[*node][]layers.Layer{}
	for _, n := range c.agents() {
		stacks[n] = []layers.Layer{layers.File("own", rand.Text()), layers.Of(busybox)}
		if got := run(n, n.Name, stacks[n]); !slices.Contains(got, blobOf(stacks[n][0])) {
			t.Fatalf("%s has downloaded only %q for a new image", n.Name, got)
		}
	}
	must(t, "upgrade the control node", c.controls()[0].install(ctx, fresh))
	for n, stack := range stacks {
		must(t, "upgrade "+n.Name, n.install(ctx, fresh))
		same := run(n, n.Name, stack)
		edited := run(n, n.Name+"-edited", append(slices.Clone(stack), layers.File("edit", rand.Text())))
		for i, l := range stack {
			if slices.Contains(same, blobOf(l)) {
				t.Errorf("%s has downloaded layer %d again for the same image", n.Name, i)
			}
			if slices.Contains(edited, blobOf(l)) {
				t.Errorf("%s has downloaded layer %d again for an image with one more layer", n.Name, i)
			}
		}
	}
}

// removePulledImages removes the images of a registry from the engine at the end of the test. Call it before starting
// the cluster, whose containers must be gone by then.
func removePulledImages(t *testing.T, host string) {
	t.Cleanup(func() {
		const remove = `docker images -q --filter "reference=$1/*" | sort -u | xargs -r docker rmi -f`
		if out, err := exec.Command("sh", "-c", remove, "sh", host).CombinedOutput(); err != nil {
			t.Errorf("remove the pulled images: %v\n%s", err, out)
		}
	})
}
