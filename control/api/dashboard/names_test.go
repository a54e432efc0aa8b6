package dashboard_test

import (
	"net/http"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/test/fake/apitest"
)

func TestPagesShowTheNamesOfKeys(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Apply(state.PutKey{Key: access.Key{ID: apitest.Alice, Name: "<b>crawler", Role: access.Run, Hash: "hash"}})
	w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"0 3 * * *","task":{"image":"busybox:1"}}`)
	id := w.Ran("hello")
	const label = "&lt;b&gt;crawler (alice)"
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/run"), http.StatusOK, label)
	operator := w.SignedIn(apitest.Olga)
	for _, page := range []string{"schedules", "schedules/prices?owner=" + apitest.Alice, "tasks", "tasks/" + id} {
		w.Shows(operator.Get("/ui/"+page), http.StatusOK, label)
	}
}
