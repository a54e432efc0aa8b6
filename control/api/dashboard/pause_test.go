package dashboard_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/objectstore/storetest"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestOnlyOwnersPauseAndResume(t *testing.T) {
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)))
	w.Apply(state.Found{Cluster: "c"})
	id, path := w.Sandbox()
	page, owner, operator := "/ui/tasks/"+string(id), w.SignedIn(apitest.Alice), w.SignedIn(apitest.Olga)
	for _, step := range []struct{ verb, says, listed, unlisted string }{
		{"pause", "It expires on", "paused", "pending"},
		{"resume", "waiting", "pending", "paused"},
	} {
		action := page + "/" + step.verb
		w.Shows(owner.Get(page), http.StatusOK, action)
		if strings.Contains(string(operator.Get(page).Body), action) || operator.Do(http.MethodPost, action, "x=").Status < http.StatusBadRequest {
			t.Errorf("an operator is offered or allowed to %s the sandbox of another key", step.verb)
		}
		owner.Act(action, "x=")
		w.Shows(owner.Get(page), http.StatusOK, step.says)
		w.Shows(owner.Get("/ui/tasks?state="+step.listed), http.StatusOK, page)
		w.Shows(owner.Get("/ui/tasks?state="+step.unlisted), http.StatusOK, "No task matches")
	}
	w.Start(id)
	forks := apitest.DecodeAs[api.Forks](t, w.Do(http.MethodPost, path+"/fork", ""))
	w.Shows(owner.Get("/ui/tasks/"+forks.Tasks[0].ID), http.StatusOK, "Fork of", page)
}
