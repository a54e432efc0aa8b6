package tasks_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// A sandbox that waits for room is paused and resumed without a change of its state or its attempts.
func TestEventsTellPausesOfAPendingSandbox(t *testing.T) {
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)))
	w.Apply(state.Found{Cluster: "c"})
	id, path := w.Sandbox()
	w.Do(http.MethodPost, path+"/pause", "")
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	var seen []string
	verbs := []string{"/resume", "/pause", "/cancel"}
	watch(w, ctx, id, "", func(e api.Event) {
		if seen = append(seen, e.Task.Status()); len(seen) <= len(verbs) {
			w.Do(http.MethodPost, path+verbs[len(seen)-1], "")
		}
	})
	if got, want := strings.Join(seen, " "), "paused pending paused finished"; got != want {
		t.Errorf("got the states %q, want %q", got, want)
	}
}
