package lifecycle

import (
	"strings"
	"testing"

	"ecs/control/api/e2b"
	"ecs/control/api/route"
	"ecs/control/cluster/settings"
	"ecs/control/sandbox"
	"ecs/internal/task"
)

func TestClientsRepeatOnlyTheStartsThatAreSafeToRepeat(t *testing.T) {
	h := &Resource{Env: &e2b.Env{Env: &route.Env{Policy: func() *settings.Policy { return &settings.Policy{} }}}}
	r, box := &route.Request{}, &task.Task{Spec: task.Spec{Image: "app"}}
	for cause, want := range map[sandbox.Cause]struct {
		repeatable, final int
		says              string
	}{
		sandbox.ClusterFull:    {503, 500, "kill a sandbox"},
		sandbox.NoMachineYet:   {503, 500, "no new machine"},
		sandbox.NoSuitableNode: {503, 500, "no node of the cluster"},
		sandbox.NodeFailed:     {503, 500, "failed to start"},
		sandbox.SourceDown:     {503, 500, "cannot be fetched"},
		sandbox.CeilingReached: {429, 500, "quota"},
		sandbox.NoImage:        {404, 404, `"app" was not found`},
		sandbox.Ended:          {400, 400, "could not be started"},
		sandbox.NotReady:       {400, 400, "has not become ready"},
		sandbox.NotReadyAgain:  {400, 400, "has not become ready"},
		sandbox.SlowStart:      {500, 500, "within 55s: its image"},
		sandbox.SlowResume:     {500, 500, "connect again"},
		sandbox.StillPaused:    {500, 500, "still paused"},
	} {
		for repeatable, status := range map[bool]int{true: want.repeatable, false: want.final} {
			e := h.Explain(r, h.launchError(box, &sandbox.StartError{Cause: cause, Detail: "why", Repeatable: repeatable}))
			retried := status == 503 || status == 429
			if e.Status != status || (e.RetryAfter > 0) != retried || !strings.Contains(e.Message, want.says) || !strings.HasSuffix(e.Message, ": why") {
				t.Errorf("%s, repeatable %v: got %+v, want %d with %q", cause, repeatable, e, status, want.says)
			}
		}
	}
}
