package api_test

import (
	"fmt"
	"net/http"
	"sync"
	"testing"

	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

// Eight callers that wait for their tasks at one address stay below all default limits.
func TestEightWaitingCallersAreNotLimited(t *testing.T) {
	const callers, calls = 8, 5
	w := apitest.NewWorld(t)
	var waiting sync.WaitGroup
	for range callers {
		waiting.Go(func() {
			for range calls {
				a, err := w.Try(http.MethodPost, "/v2/tasks?wait=1m", `{"image":"busybox:1"}`)
				if err != nil || a.Status != http.StatusOK {
					t.Errorf("got %v, %v, want the finished task", a, err)
				}
			}
		})
	}
	for i := range callers * calls {
		id := task.ID(fmt.Sprint("t", i+1))
		apitest.Eventually(t, "the next task is accepted", func() bool { return w.Snapshot().Task(id) != nil })
		w.Finish(w.Start(id), apitest.Exited(0))
	}
	waiting.Wait()
}
