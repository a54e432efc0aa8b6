// Package runtest runs `ecsctl run` for tests outside cmd/ecsctl, which cannot import the internal package clitest.
package runtest

import (
	"testing"

	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/cmd/ecsctl/run"
	"ecs/proto/api"
)

// Request returns what `ecsctl run` submits to a fake control node. env has its variables, each as NAME=value.
func Request(t *testing.T, env, args []string) api.TaskRequest {
	t.Helper()
	service := clitest.NewService(t)
	ecsctl := clitest.Commands(run.Command)(service, env...)
	status := ecsctl.Run(append([]string{"run"}, args...))

	service.Mu.Lock()
	defer service.Mu.Unlock()
	if status != 0 || len(service.Submitted) != 1 {
		t.Fatalf("ecsctl run %s: got status %d and %d tasks: %s", args, status, len(service.Submitted), ecsctl.Err)
	}
	return service.Submitted[0]
}
