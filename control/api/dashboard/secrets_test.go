package dashboard_test

import (
	"net/http"
	"reflect"
	"strings"
	"testing"

	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestSecretsAreShownToTheirOwnerAndToAdmins(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/secrets"), http.StatusOK, "There are no stored secrets", "ecsctl secrets set NAME")
	w.Do(http.MethodPut, "/v2/secrets/TOKEN", `{"value":"hunter2","hosts":["a.test"],"header":"X-Key: <b>{}"}`)
	for key, sees := range map[string]bool{apitest.Alice: true, apitest.Bob: false, apitest.Olga: false, apitest.Root: true} {
		a := w.SignedIn(key).Get("/ui/secrets")
		if sees {
			w.Shows(a, http.StatusOK, ">TOKEN<", ">a.test<", "X-Key: &lt;b&gt;{}")
		} else {
			w.Shows(a, http.StatusOK, "There are no stored secrets")
		}
		if strings.Contains(string(a.Body), "hunter2") {
			t.Errorf("%s sees the value", key)
		}
	}
}

func TestOnlyItsOwnerRunsATaskWithSecretsAgain(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Do(http.MethodPut, "/v2/secrets/TOKEN", `{"value":"v","hosts":["a.test"],"basic_user":"me"}`)
	w.Do(http.MethodPut, "/v2/secrets/PLAIN", `{"value":"v"}`)
	spec := func(id task.ID) api.Spec { return w.Task(w.Do(http.MethodGet, "/v2/tasks/"+string(id), "")).Spec }
	old, b := w.Submitted(`{"image":"busybox:1","secrets":["A=PLAIN","TOKEN"],"network":"egress"}`), w.SignedIn(apitest.Alice)
	page := "/ui/tasks/" + string(old)
	w.Shows(b.Get(page), http.StatusOK, ">A=PLAIN<", ">TOKEN<", ">a.test<")
	if got, want := spec(b.Act(page+"/rerun", "once=1")), spec(old); len(got.HeaderHosts) != 1 || !reflect.DeepEqual(got, want) {
		t.Errorf("got\n%+v, want\n%+v", got, want)
	}
	w.Shows(w.SignedIn(apitest.Root).Do(http.MethodPost, page+"/rerun", "once=1"), http.StatusUnprocessableEntity, "the new task would get yours")
}

func TestOnlyItsOwnerRunsATaskWithAnIdentityAgain(t *testing.T) {
	w := apitest.NewWorld(t)
	page := "/ui/tasks/" + string(w.Submitted(`{"image":"busybox:1","identity":["vault=<b>"]}`))
	owner := w.SignedIn(apitest.Alice)
	again := "/ui/tasks/" + string(owner.Act(page+"/rerun", "once=1"))
	w.Shows(owner.Get(again), http.StatusOK, ">vault=&lt;b&gt;<")
	refused := w.SignedIn(apitest.Root).Do(http.MethodPost, page+"/rerun", "once=1")
	w.Shows(refused, http.StatusUnprocessableEntity, "the new task would get yours")
}
