package main

import (
	"strings"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
)

func TestDrainingAnUnknownNodeFailsAlsoWithJSON(t *testing.T) {
	s := clitest.NewService(t)
	for _, args := range []string{"nodes drain nobody", "nodes drain --json nobody"} {
		i := inHome(t.TempDir(), "ECS_ENDPOINT="+s.URL, "ECS_KEY=k", "ECS_SECRET=s")
		if status := i.Run(strings.Fields(args)); status != cli.ExitFailed || i.Err.String() == "" {
			t.Errorf("%s: got status %d and %q, want a failure with its reason", args, status, i.Err)
		}
	}
}
