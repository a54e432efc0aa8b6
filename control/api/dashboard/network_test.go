package dashboard_test

import (
	"net/http"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

func TestATaskPageShowsTheListAndWhatWasRefused(t *testing.T) {
	w := apitest.NewSandboxWorld(t)
	b := w.SignedIn(apitest.Alice)
	w.Shows(b.Do(http.MethodPost, "/ui/run", "image=busybox:1&hosts=a.test:0"), http.StatusBadRequest, "Hosts: ", `value="a.test:0"`)
	id := b.Act("/ui/run", "image=busybox:1&network=on&hosts=a.test,+*.b.test:22")
	page := "/ui/tasks/" + string(id)
	w.Shows(b.Get(page), http.StatusOK, ">a.test<", ">*.b.test:22<")

	w.RefusedHosts = []task.RefusedHost{{Host: "c.test", Reason: task.HostNotListed, LastAt: time.Now()}, {Host: "a.test", Reason: task.HostDenied, LastAt: time.Now()}}
	attempt := w.Start(id)
	w.Shows(b.Get(page), http.StatusOK, "ecsctl network "+string(id)+" --allow-host a.test --allow-host &#39;*.b.test:22&#39; --allow-host c.test<")

	result := apitest.Exited(0)
	result.RefusedHosts = append(w.RefusedHosts, task.RefusedHost{Host: "a.test:443", Reason: task.HostTimedOut, LastAt: time.Now()})
	w.Finish(attempt, result)
	w.Shows(b.Get(page), http.StatusOK, "3 refused hosts", ">--allow-host c.test<", "egress_allow", "a.test:443, because the host did not answer")
}
