package dashboard_test

import (
	"html"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

// failedAt adds a task with a name that has failed at a time.
func failedAt(w *apitest.World, at time.Time, owner, name string) {
	spec := task.Spec{Image: "busybox:1", Labels: map[string]string{"name": name}}
	id := w.NewID()
	w.ApplyAt(at, state.Submit{Task: &task.Task{ID: id, Owner: owner, State: task.Pending, Spec: spec}})
	w.ApplyAt(at, state.Stop{Task: id, Outcome: task.DeadlineExceeded})
}

func TestABarOfLastNightLeadsToItsTasks(t *testing.T) {
	w := apitest.NewWorld(t)
	night := time.Now().UTC().Add(-12 * time.Hour).Truncate(4 * time.Hour)
	failedAt(w, night.Add(time.Minute), apitest.Alice, "<b>nightly")
	failedAt(w, night.Add(time.Hour), apitest.Alice, "later")
	b := w.SignedIn(apitest.Alice)
	w.Shows(b.Get("/ui/"), http.StatusOK, `href="/ui/?hours=24"`)
	overview := b.Get("/ui/?hours=24")
	w.Shows(overview, http.StatusOK, ">"+night.Format("15:04")+"</text>", ">UTC</text>", "name=later")
	bar := regexp.MustCompile(`/ui/tasks\?failed=true&amp;since=[^"]*`).Find(overview.Body)
	list := b.Get(html.UnescapeString(string(bar)))
	w.Shows(list, http.StatusOK, "&lt;b&gt;nightly", `value="`+night.Format("2006-01-02T15:04")+`"`)
	if strings.Contains(string(list.Body), "name=later") {
		t.Errorf("%s lists a task of another time", bar)
	}
	w.Shows(b.Get("/ui/tasks/t1"), http.StatusOK, "<title>&lt;b&gt;nightly · ECS", "<h1><code>&lt;b&gt;nightly")
	w.Shows(b.Get("/ui/tasks?since=yesterday"), http.StatusBadRequest, "must be a time")
	w.Shows(b.Get("/ui/?hours=48"), http.StatusBadRequest, "between 1 and 24")
}

func TestOperatorsFilterTasksByTeam(t *testing.T) {
	w := apitest.NewWorld(t)
	failedAt(w, time.Now(), "team:etl", "orders")
	failedAt(w, time.Now(), "team:web", "sitemap")
	operator := w.SignedIn(apitest.Olga)
	for _, query := range []string{"team=etl", "owner=team:etl"} {
		list := operator.Get("/ui/tasks?" + query)
		w.Shows(list, http.StatusOK, "name=orders", `name="team" value="etl"`)
		if strings.Contains(string(list.Body), "sitemap") {
			t.Errorf("%s lists a task of another team", query)
		}
		w.Shows(w.SignedIn(apitest.Alice).Get("/ui/tasks?"+query), http.StatusForbidden)
	}
	w.Shows(operator.Get("/ui/tasks?team=etl&owner=alice"), http.StatusBadRequest, "clear one of the two")
}
