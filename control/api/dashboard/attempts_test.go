package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestEachNodeShowsTheCauseOfItsOwnAttempt(t *testing.T) {
	w := apitest.NewWorld(t)
	second := *w.Snapshot().Node("a1")
	second.ID, second.Name = "a2", "second"
	w.Apply(state.Register{Node: second})
	submitted := apitest.DecodeAs[api.Task](t, w.Do(http.MethodPost, "/v2/tasks", apitest.BodyV2(`"command":["slep"]`)))
	id := task.ID(submitted.ID)
	fail := func(number int, node task.NodeID, outcome task.Outcome) {
		epoch := w.Snapshot().Node(node).Epoch
		w.Apply(state.Place{Decisions: []state.Decision{{Task: id, Attempt: number, Node: node, Epoch: epoch}}})
		attempt := task.AttemptID{Task: id, Attempt: number, Epoch: epoch}
		w.Apply(state.Finish{AttemptID: attempt, Result: task.Result{Outcome: outcome}, PassOn: number == 1})
	}
	fail(1, "a1", task.StartFailed)
	fail(2, "a2", task.ImageUnavailable)

	got := apitest.DecodeAs[api.Task](t, w.Do(http.MethodGet, "/v2/tasks/"+submitted.ID, ""))
	if got.Outcome != api.OutcomeStartFailed || got.Node != "a1" {
		t.Errorf("got %s on %s, want the mistake with the node that has found it", got.Outcome, got.Node)
	}
	operator := w.SignedIn(apitest.Olga)
	w.Shows(operator.Get("/ui/nodes/a1"), http.StatusOK, "start failed")
	page := operator.Get("/ui/nodes/a2")
	w.Shows(page, http.StatusOK, "image unavailable")
	if strings.Contains(string(page.Body), "start failed") {
		t.Error("the second node shows the cause of the first")
	}
}
