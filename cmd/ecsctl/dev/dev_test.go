package dev

import (
	"path/filepath"
	"strings"
	"testing"

	"ecs/cmd/ecsctl/cli"
)

func TestDevStatusWithoutAClusterSaysHowToGetOne(t *testing.T) {
	i := invoke(nil)
	dir := filepath.Join(t.TempDir(), "dev")
	if status := i.Run([]string{"dev", "status", "--dir", dir}); status != cli.ExitFailed || !strings.Contains(i.Err.String(), "ecsctl dev up --dir "+dir) {
		t.Errorf("got status %d, %q", status, i.Err)
	}
	if i := invoke(nil); i.Run([]string{"dev", "down", "--dir", dir}) != 0 {
		t.Errorf("down without a cluster: got %q, want no error", i.Err)
	}
}
