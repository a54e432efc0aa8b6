package dashboard_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

func TestPagesSayWhenANodeWasLost(t *testing.T) {
	w := apitest.NewWorld(t)
	lost := time.Now().UTC().Add(72 * time.Hour).Truncate(24 * time.Hour).Add(time.Hour)
	began := lost.Add(-2 * time.Hour)
	id, epoch := w.NewID(), w.Snapshot().Node("a1").Epoch
	spec := task.Spec{Image: "busybox:1", Delivery: task.AtMostOnce}
	w.ApplyAt(began, state.Submit{Task: &task.Task{ID: id, Owner: apitest.Alice, State: task.Pending, Spec: spec}})
	w.ApplyAt(began, state.Place{Decisions: []state.Decision{{Task: id, Attempt: 1, Node: "a1", Epoch: epoch}}})
	w.ApplyAt(began, state.Progress{AttemptID: task.AttemptID{Task: id, Attempt: 1, Epoch: epoch}, StartedAt: began})
	w.ApplyAt(lost, state.LoseNode{Node: "a1", Epoch: epoch})

	operator := w.SignedIn(apitest.Olga)
	node, page := operator.Get("/ui/nodes/a1"), operator.Get("/ui/tasks/"+string(id))
	w.Shows(node, http.StatusOK, "lost its last task at "+lost.Format(time.DateTime), "<code>ecsctl leave --force")
	w.Shows(page, http.StatusOK, ">23:00:00.000<", ">"+lost.Format(time.DateTime)+".000<", ">unreported<", ">2 h<")
	for _, wrong := range []string{"Recent failures", "network transfer", "the program itself"} {
		if strings.Contains(string(node.Body)+string(page.Body), wrong) {
			t.Errorf("a page says %q", wrong)
		}
	}
}

func TestTheFirstOverviewHasTheFailuresOfLastNight(t *testing.T) {
	w := apitest.NewWorld(t)
	failedAt(w, time.Now().Add(-13*time.Hour), apitest.Alice, "nightly")
	for _, path := range []string{"/ui/", "/ui/?hours=6"} {
		w.Shows(w.SignedIn(apitest.Alice).Get(path), http.StatusOK, "name=nightly", `tasks?failed=true">1</a>`)
	}
	w.Shows(w.SignedIn(apitest.Alice).Get("/ui/"), http.StatusOK, "None in the last hour")
	w.Shows(w.SignedIn(apitest.Bob).Get("/ui/"), http.StatusOK, "No task has failed in the last 24 hours")
}

func TestAnOverdueScheduleLinksToTheBatchThatHeldItUp(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"@yearly","task":{"image":"busybox:1"}}`)
	run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/prices/start", ""))
	s := w.Snapshot().Schedules().Find(apitest.Alice, "prices")
	skipped := state.Run{DueAt: time.Now().Add(time.Minute), Reason: "the earlier batch " + run.ID + " had not finished <b>"}
	w.Apply(state.SettleRun{Owner: s.Owner, Name: s.Name, Revision: s.Revision, Run: skipped})

	alice := w.SignedIn(apitest.Alice)
	link := `the earlier batch <a href="/ui/batches/` + run.ID + `">` + run.ID + "</a> had not finished &lt;b&gt;"
	w.Shows(alice.Get("/ui/"), http.StatusOK, "prices is overdue", link)
	w.Shows(alice.Get("/ui/schedules/prices"), http.StatusOK, ">overdue<", link, "T"+link[1:])
	w.Shows(alice.Get("/ui/schedules"), http.StatusOK, ">overdue<")
}

func TestAStoppedScheduleSaysWhatHasBecomeOfItsKey(t *testing.T) {
	at := time.Now().UTC().Add(-time.Hour)
	when := at.Format("2006-01-02 15:04 UTC")
	const remedy = "; you can store the schedule again with another key"
	expiring := access.Key{ID: apitest.Alice, Expiry: access.Expiry{ExpiresAt: at}}
	for want, change := range map[string]state.Command{
		"was revoked at " + when + remedy + ".":                    state.RevokeKey{ID: apitest.Alice},
		"expired at " + when + remedy + ", or an admin can extend": state.UpdateKey{Key: expiring, Fields: []string{access.FieldExpiry}},
	} {
		w, _ := apitest.KeyWorld(t)
		for id, role := range map[string]access.Role{apitest.Alice: access.Run, apitest.Olga: access.Operate} {
			if err := w.PutKey(t.Context(), access.Key{ID: id, Role: role}, id[:1]+"-secret"); err != nil {
				t.Fatal(err)
			}
		}
		w.Do(http.MethodPut, "/v2/schedules/prices", `{"cron":"@yearly","task":{"image":"busybox:1"}}`)
		w.ApplyAt(at, change)
		w.Shows(w.SignedIn(apitest.Olga).Get("/ui/"), http.StatusOK, "key "+apitest.Alice+" "+want)
	}
}
