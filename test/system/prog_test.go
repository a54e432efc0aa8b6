//go:build full

package system

import (
	"os/exec"
	"strings"
	"testing"

	"ecs/test/fake/registry"
	"ecs/test/images"
)

// progImage returns the test program as an image for a registry.
func progImage(t *testing.T) registry.Image {
	t.Helper()
	text, err := images.ProgBinary()
	if err != nil {
		t.Fatal(err)
	}
	// The variable gives the image an id of its own, so that no container of another test keeps it from being removed.
	return registry.Image{Env: []string{"TEST=" + t.Name()}, Files: map[string][]byte{"/prog": text}, Cmd: []string{"/prog"}}
}

func pushProg(t *testing.T, hub *registry.Registry, repo, tag string) {
	t.Helper()
	if _, err := hub.Push(repo, tag, progImage(t)); err != nil {
		t.Fatal(err)
	}
}

// removeImage removes all images of a repository from the engine. The cluster must have ended, because its templates use them.
func removeImage(t *testing.T, repo string) {
	t.Helper()
	out, err := exec.Command("docker", "images", "-q", "--no-trunc", repo).Output()
	if err != nil {
		t.Errorf("docker images: %v", err)
	}
	for _, id := range strings.Fields(string(out)) {
		if out, err := exec.Command("docker", "rmi", "-f", id).CombinedOutput(); err != nil {
			t.Errorf("docker rmi: %v %s", err, out)
		}
	}
}
