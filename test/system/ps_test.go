//go:build full

package system

import (
	"strings"
	"testing"
)

func TestNodesPSShowsDirectContainers(t *testing.T) {
	t.Parallel()
	c := ownCluster(t, "--controls", "1", "--agents", "1", "--zones", "a", "--runtime", "direct")
	if got := c.CheckPS(t); !strings.HasPrefix(got.ID, got.Task+".1.") {
		t.Errorf("got the container %s, want one that was started directly", got.ID)
	}
}
