package nodes

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"ecs/cmd/ecsctl/internal/cli"
	"ecs/cmd/ecsctl/internal/cli/clitest"
	"ecs/proto/api"
)

func TestDrainPrintsANodeAsItIsAfterTheMoves(t *testing.T) {
	sandbox := api.Task{ID: "s1", Node: "n1"}
	sandbox.Spec.Idle = true
	var moved atomic.Bool
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var running []api.Task
		if !moved.Load() {
			running = append(running, sandbox)
		}
		switch r.URL.Path {
		case "/v2/nodes/a1/drain", "/v2/nodes/n1":
			json.NewEncoder(w).Encode(api.Node{ID: "n1", Name: "a1", Status: "ready", Drain: true, Attempts: len(running)})
		case "/v2/tasks":
			json.NewEncoder(w).Encode(api.TaskList{Tasks: running})
		case "/v2/tasks/s1/move":
			moved.Store(true)
			json.NewEncoder(w).Encode(sandbox)
		default:
			clitest.Problem(w, http.StatusNotFound, api.CodeNotFound)
		}
	}))
	defer s.Close()

	i := clitest.Commands(Command)(nil, "ECS_ENDPOINT="+s.URL)
	status := i.Run([]string{"nodes", "drain", "--move", "a1"})
	if out := i.Out.String(); status != cli.ExitOK || !strings.HasSuffix(out, ", 0 tasks\n") {
		t.Errorf("got %q, %q and status %d, want a node without tasks", out, i.Err.String(), status)
	}
}
