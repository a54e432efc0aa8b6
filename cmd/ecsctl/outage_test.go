package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestCommandsWithManyCallsWaitOnceForADeadCluster(t *testing.T) {
	var calls atomic.Int32
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		w.Header().Set("Retry-After", "60") // The client does not wait that long, so each call is one request.
		clitest.Problem(w, http.StatusServiceUnavailable, api.CodeNoLeader)
	}))
	defer s.Close()
	for _, args := range []string{
		"nodes drain a b c", "nodes undrain a b c", "images rm a:1 b:1 c:1", "secrets rm A B C", "schedules rm a b c",
		"kill a b c", "pause a b c", "resume a b c", "wait a b c", "tasks rm a b c", "tasks show a b c",
		"leave --node a --force", "verify",
	} {
		calls.Store(0)
		i := invoke(nil, "ECS_ENDPOINT="+s.URL)
		if status := i.Run(strings.Fields(args)); status == cli.ExitOK || calls.Load() != 1 {
			t.Errorf("ecsctl %s: got status %d after %d calls: %s", args, status, calls.Load(), i.Err)
		}
	}
}
