package dashboard_test

import (
	"net/http"
	"testing"

	"ecs/test/fake/apitest"
)

func TestSchedulesCanBeStartedPausedAndRemoved(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"0 3 * * *","time_zone":"Asia/Tokyo","task":{"image":"busybox:1","command":["<b>"]}}`)
	const page, owner = "/ui/schedules/prices", "?owner=" + apitest.Alice
	alice, operator := w.SignedIn(apitest.Alice), w.SignedIn(apitest.Olga)
	w.Shows(w.SignedIn(apitest.Bob).Get("/ui/schedules"), http.StatusOK, "There are no schedules")
	w.Shows(operator.Get("/ui/schedules"), http.StatusOK, page+owner, "Asia/Tokyo", " 03:00<")
	run := alice.Act(page+"/start", "once=1")
	operator.Act(page+"/pause"+owner, "")
	w.Shows(alice.Get(page), http.StatusOK, ">paused<", ">running<", "batches/"+string(run), "&lt;b&gt;")
	alice.Act(page+"/resume"+owner, "")
	w.Shows(alice.Get(page), http.StatusOK, ">active<")
	alice.Act(page+"/remove"+owner, "")
	w.Shows(alice.Get(page), http.StatusNotFound, "has no schedule")
}

func TestTheOverviewNamesSchedulesThatNeedAttention(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, name := range []string{"prices", "resting"} {
		w.Do(http.MethodPut, "/v2/schedules/"+name, `{"cron":"@yearly","task":{"image":"busybox:1"}}`)
		run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/"+name+"/start", ""))
		w.Do(http.MethodPost, "/v2/batches/"+run.ID+"/cancel", "")
	}
	w.Do(http.MethodPost, "/v2/schedules/resting/pause", "")
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/"), http.StatusOK, "One thing needs attention", "prices has failed",
		"the only item was cancelled", "schedules/prices?owner="+apitest.Alice, "Paused schedules", "schedules/resting")
	w.Shows(w.SignedIn(apitest.Bob).Get("/ui/"), http.StatusOK, "Everything is all right")
}

func TestPagesShowTheWholeScheduleAndNoTrialUnderItsName(t *testing.T) {
	w := apitest.NewWorld(t)
	const rest = `"task":{"image":"busybox:1","command":["job"],"workdir":"/data"}}` + "\n" + `{"args":["A7","--all"]}`
	w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"0 3 * * *","time_zone":"Asia/Tokyo","parallel":7,`+
		`"item_pattern":{"args":["{sku}","--all"]},`+rest, "Content-Type", "application/x-ndjson")
	alice := w.SignedIn(apitest.Alice)
	w.Shows(alice.Get("/ui/schedules"), http.StatusOK, "03:00</time> Asia/Tokyo")
	w.Shows(alice.Get("/ui/schedules/prices"), http.StatusOK, "job {sku} --all", "up to 7", "/data", "</time> in Asia/Tokyo")
	trial := w.Batch(w.Do(http.MethodPost, "/v2/batches", `{"name":"prices",`+rest))
	w.Shows(alice.Get("/ui/batches/prices"), http.StatusNotFound, "has not run yet")
	w.Shows(alice.Get("/ui/batches/"+trial.ID), http.StatusOK, "job ...")
}
