package dashboard_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

func TestABatchPageSaysWhichInputsFailedAndWhy(t *testing.T) {
	w := apitest.BatchWorld(t)
	body := apitest.BatchHead
	for i := range 13 {
		body += fmt.Sprintf(`{"name":"<i>line-%d.","args":["%s argument-%[1]d."]}`+"\n", i, strings.Repeat("a long script; ", 50))
	}
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", body))
	w.Apply(state.Stop{Task: w.Item(b, 12).ID, Outcome: task.Cancelled})
	for i := range 12 {
		w.Agent.Finish(w.Agent.Start(w.Item(b, i).ID), task.Result{Outcome: task.StartFailed, Reason: fmt.Sprintf("<i>reason-%d", i)})
	}
	w.Apply(state.Forget{Tasks: []task.ID{w.Item(b, 11).ID}})
	browser, page := w.SignedIn("alice"), "/ui/batches/"+b.ID
	first := browser.Get(page)
	w.Shows(first, http.StatusOK, "line-0.", "reason-0", "line-9.", "argument-10.", "?after=11")
	for _, unwanted := range []string{"line-10.", "line-12.", "<i>"} {
		if strings.Contains(string(first.Body), unwanted) {
			t.Errorf("the first page has %q", unwanted)
		}
	}
	w.Shows(browser.Get(page+"?after=11"), http.StatusOK, "line-10.", "line-11.", "Its record was deleted.")
	w.Shows(browser.Get(page+"?after=99"), http.StatusOK, "be listed", "First page")
}

func TestABatchWhoseResultsAreGoneIsNotGreen(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	w.Agent.Finish(w.Agent.Start(w.Item(b, 0).ID), apitest.Exited(0))
	w.Apply(state.Forget{Tasks: []task.ID{w.Item(b, 0).ID}})
	browser := w.SignedIn("alice")
	w.Shows(browser.Get("/ui/batches"), http.StatusOK, "1 result gone")
	w.Shows(browser.Get("/ui/batches/"+b.ID), http.StatusOK, `class="why warn"`, `id="retry"`)
}

func TestASingleFailedInputIsFoundInALongScript(t *testing.T) {
	w := apitest.BatchWorld(t)
	item := `{"args":["` + strings.Repeat("a long script; ", 50)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchHead+item+`bad.csv"]}`+"\n"+item+`good.csv"]}`))
	w.Agent.Finish(w.Agent.Start(w.Item(b, 0).ID), apitest.Exited(1))
	w.Apply(state.Forget{Tasks: []task.ID{w.Item(b, 0).ID}})
	w.Shows(w.SignedIn("alice").Get("/ui/batches/"+b.ID), http.StatusOK, "bad.csv")
}

func TestItemsThatAreNoTasksYetCountAsWaiting(t *testing.T) {
	w := apitest.BatchWorld(t)
	w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(285)))
	if got := string(w.Do(http.MethodGet, "/v2/overview", "").Body); !strings.Contains(got, `"waiting":285`) {
		t.Errorf("got %.500s, want 285 that wait", got)
	}
}
