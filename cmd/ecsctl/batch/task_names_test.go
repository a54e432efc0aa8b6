package batch

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/test/fake/apitest"
)

// asAda sends a request that must succeed.
func (w *team) asAda(method, path, body string) apitest.Answer {
	w.T.Helper()
	a := w.Do(method, path, body, "Authorization", "Basic YWRhOnM=")
	if a.Status >= http.StatusBadRequest {
		w.T.Fatalf("%s %s: got %s", method, path, a.Body)
	}
	return a
}

// runReport stores the scheduled task "report" with an argument, runs it, and returns the run's batch.
func (w *team) runReport(status int, word, flags string) string {
	w.T.Helper()
	w.asAda(http.MethodPut, "/v2/schedules/report", `{"cron":"@yearly","task":{"image":"i","command":["`+word+`"]}}`)
	id, _ := w.ecsctl(0, "", "schedules start report "+flags)
	w.ecsctl(status, "", "batch results "+id)
	return strings.TrimSpace(id)
}

func TestARunForAnEarlierTimeIsNotTheLogOfAName(t *testing.T) {
	w := newTeam(t)
	failed := w.runReport(1, "monday!", "")
	w.runReport(0, "tuesday", "")
	w.runReport(0, "sunday", "--at 2020-01-01")
	w.prints("tuesday\n", "", "tasks logs report")
	w.mended.Store(1)
	w.prints("monday!\n", "", "batch retry "+failed)
	w.prints("tuesday\n", "", "tasks logs report")
}

func TestTheResultOfACatchUpNamesItsTime(t *testing.T) {
	w := newTeam(t)
	w.runReport(0, "old", "--at 2020-01-01T12:00")
	mentions(t, w.prints("old\n", "", "batch results report"), "for 2020-01-01")
}

func TestATrialIsNotTheLogOfASchedule(t *testing.T) {
	w := newTeam(t)
	w.runReport(0, "night", "")
	lacks(t, w.prints("night\n", "", "tasks logs report"), "warning")
	w.asAda(http.MethodPost, "/v2/tasks?wait=10s", `{"image":"i","command":["trial"],"labels":{"name":"report"}}`)
	mentions(t, w.prints("night\n", "", "tasks logs report"), "stands for the newest run of its schedule")
}

func TestTheLogOfANameStaysOutdatedWithoutItsSchedule(t *testing.T) {
	w := newTeam(t)
	id := w.runReport(0, "old", "")
	w.Apply(state.ChangeSchedule{Owner: "team:data", Name: "report", Remove: true, MissedAt: time.Now().Add(time.Hour)})
	_, stderr := w.ecsctl(1, "", "tasks logs report")
	mentions(t, stderr, "outdated", id+"-000000")
}

func TestATaskNameStandsForATeamMatesTaskOnlyIfYouHaveNone(t *testing.T) {
	w := newTeam(t)
	const job = `{"image":"i","command":["%s"],"labels":{"name":"job"}}`
	w.asAda(http.MethodPost, "/v2/tasks?wait=10s", fmt.Sprintf(job, "ada"))
	w.prints("ada\n", "", "tasks logs --api-key bob job")
	w.Do(http.MethodPost, "/v2/tasks?wait=10s", fmt.Sprintf(job, "bob"), "Authorization", "Basic Ym9iOnM=")
	w.prints("bob\n", "", "tasks logs --api-key bob job")
	for _, command := range []string{"logs", "rm", "cancel"} {
		_, stderr := w.ecsctl(1, "", "tasks "+command+" job")
		mentions(t, stderr, "both you and another key", "ada", "bob")
	}
}

func TestRemovingATrialByNameKeepsTheResultOfTheSchedule(t *testing.T) {
	w := newTeam(t)
	w.Do(http.MethodPost, "/v2/tasks?wait=10s", `{"image":"i","command":["bob"],"labels":{"name":"report"}}`,
		"Authorization", "Basic Ym9iOnM=")
	w.runReport(0, "night", "")
	_, stderr := w.ecsctl(1, "", "tasks rm --api-key bob report")
	mentions(t, stderr, "both you and another key")
	w.prints("trial\n", "trial", "batch run --label name=report i")
	_, stderr = w.ecsctl(1, "", "tasks rm report")
	mentions(t, stderr, "stands for the newest run of its schedule")
	w.prints("night\n", "", "tasks logs report")
}

func TestTheResultsOfANameMentionYourUnfinishedTrial(t *testing.T) {
	w := newTeam(t)
	w.runReport(0, "night", "")
	trial, _ := w.ecsctl(0, "a\nb\nc", "batch run -d --rate 1/h --name report i")
	mentions(t, w.prints("night\n", "", "batch results report"), "by its schedule", "results "+strings.TrimSpace(trial))
	lacks(t, w.prints("night\n", "", "batch results --api-key bob report"), "warning")
}
