package v1_test

import (
	"context"
	"net/http"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

// API v1 can only answer when the task has ended, so a node waits for these requests when
// it shuts down.
func TestShutdownWaitsForV1Requests(t *testing.T) {
	w := apitest.NewWorld(t)
	if w.Handler.AwaitHeld(t.Context()) {
		t.Error("reported a waiting request before the first one")
	}
	got := w.SubmitInBackground("/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`)
	w.Handler.Detach()
	short, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if !w.Handler.AwaitHeld(short) || short.Err() == nil || len(got) != 0 {
		t.Error("did not wait for a request whose task is unfinished")
	}
	for waiting := range w.Snapshot().Pending() {
		w.Apply(state.Stop{Task: waiting.ID, Outcome: task.Cancelled})
	}
	w.Handler.AwaitHeld(t.Context()) // reports nothing if the request has ended already
	if a := <-got; a.Status != http.StatusConflict {
		t.Errorf("got %d, want 409, as for every cancelled task", a.Status)
	}
}
