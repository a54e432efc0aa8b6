package dashboard_test

import (
	"net/http"
	"testing"

	"ecs/test/fake/apitest"
)

func TestABatchIsPausedAndSlowedOnItsPage(t *testing.T) {
	w := apitest.BatchWorld(t)
	page := "/ui/batches/" + w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(4))).ID
	browser := w.SignedIn("alice")
	w.Shows(browser.Get(page), http.StatusOK, page+"/pause", page+"/pace")
	browser.Act(page+"/pause", "")
	browser.Act(page+"/pace", "parallel=2&rate=0.5")
	w.Shows(browser.Get(page), http.StatusOK, ">paused<", page+"/resume", page+"/cancel", "up to 2<", "up to 0.5<")
	w.Shows(browser.Do(http.MethodPost, page+"/pace", "parallel=2&rate=fast"), http.StatusBadRequest, "as numbers")
	browser.Act(page+"/resume", "")
	browser.Act(page+"/pace", "parallel=2&rate=")
	w.Shows(browser.Get(page), http.StatusOK, page+"/pause", `name="rate" value=""`)
}
