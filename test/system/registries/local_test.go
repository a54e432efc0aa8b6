//go:build full

package registries_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/client"

	"ecs/proto/api"
)

// The operator has pulled a private image into the nodes' Docker Engine, and has given it further names.
func TestOnlyNamedLocalImagesRun(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	private, newer := s.newHub(t, behaviour{access: passwordToken}), s.newHub(t, behaviour{})
	docker, err := client.NewClientWithOpts(client.WithHost(s.engine.Host()), client.WithAPIVersionNegotiation())
	must(t, err)
	defer docker.Close()
	pulled := private.request().Image
	must(t, pull(t.Context(), docker, private.request(), time.Minute))
	for _, name := range []string{newer.request().Image, "built:1", "built:2"} {
		s.engine.Docker(t, "tag", pulled, name)
	}
	id := strings.TrimSpace(s.engine.Docker(t, "image", "inspect", "--format", "{{.Id}}", pulled))
	unnamed := []string{pulled, private.addr + "/" + repository + "@" + private.top, "built:2", "library/built:2"}

	// An installation has no value for local_images. Short names go to a registry of this test.
	s.ReconfigureAgents(t, fmt.Sprintf("local_images: null\ndefault_registry: %q", private.addr))
	stranger := s.newOwner(t)
	for _, agent := range agents {
		for _, image := range append(unnamed, "built:1") {
			stranger.cannotRun(t, agent, image)
		}
		printed(t, stranger.Run(t, 0, on(agent, newer.request())), newer.img)
		printed(t, s.Run(t, 0, on(agent, private.request())), private.img)
	}
	present := stranger.Run(t, 0, request("built:1")).Reason
	absent := stranger.Run(t, 0, request("built:3")).Reason
	if !strings.Contains(present, "local_images") || present != strings.ReplaceAll(absent, "built:3", "built:1") {
		t.Fatalf("got %q, and for a missing image %q; want the same reason with the remedy", present, absent)
	}

	s.ReconfigureAgents(t, "local_images: [built:1]")
	for _, agent := range agents {
		printed(t, stranger.Run(t, 0, on(agent, request("built:1"))), private.img)
		stranger.cannotRun(t, agent, "built:2")
	}
	for _, name := range []string{pulled, newer.request().Image, "built:2"} {
		if now := strings.TrimSpace(s.engine.Docker(t, "image", "inspect", "--format", "{{.Id}}", name)); now != id {
			t.Errorf("the operator's %s is now %s, want %s", name, now, id)
		}
	}
}

// cannotRun checks that an agent does not find an image, whether or not it may pull.
func (s *stage) cannotRun(t *testing.T, agent, image string) {
	t.Helper()
	for _, policy := range []string{api.PullMissing, api.PullNever} {
		req := on(agent, request(image))
		req.Pull = policy
		if got := s.Run(t, 0, req); got.Outcome != api.OutcomeImageNotFound {
			t.Errorf("%s on %s with the policy %s: got %s (%s)", image, agent, policy, got.Outcome, got.Reason)
		}
	}
}
