//go:build full

package system

import (
	"strings"
	"testing"
)

func TestNodesPSShowsContainersOfTheEngine(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--runtime", "docker")
	if got := c.CheckPS(t); strings.HasPrefix(got.ID, got.Task+".1.") {
		t.Errorf("got the container %s, want one that the engine has started", got.ID)
	}
}
