package api_test

import (
	"net/http"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestRefusalsForOverloadSlowCallersDown(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Queue = fullQueue(task.CodeBusy) })
	const pressureLasts = time.Second
	began := time.Now()
	for range 2 { // over one connection
		w.Problem(w.Do(http.MethodPost, "/v2/tasks", `{"image":"busybox:1"}`), http.StatusServiceUnavailable, api.CodeBusy)
	}
	if took := time.Since(began); took < pressureLasts {
		t.Errorf("the second request was answered after %s, want no sooner than %s", took, pressureLasts)
	}
}
