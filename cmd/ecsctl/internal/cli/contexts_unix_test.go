//go:build unix

package cli

import (
	"io/fs"
	"strings"
	"testing"
)

// The tests may run as root, who can read every file.
func TestContextsThatBelongToRootHaveARemedy(t *testing.T) {
	const path = "/home/ann/.config/ecs/contexts.yaml"
	if got := unreadableContexts(path, fs.ErrPermission).Error(); !strings.Contains(got, `chown -R $USER "/home/ann/.config/ecs"`) {
		t.Errorf("got %q, want the command that gives the files back", got)
	}
	if got := unreadableContexts(path, fs.ErrInvalid).Error(); strings.Contains(got, "chown") {
		t.Errorf("got %q for another error", got)
	}
}
