package tasks_test

import (
	"net/http"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestEachAttemptHasItsOwnOutput(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox","retry":{"program":2}}`)
	output := "/v2/tasks/" + string(id) + "/output?stream=stderr&attempt="
	want := func(attempt, text string) {
		t.Helper()
		if got := w.Do("GET", output+attempt, ""); got.Status != http.StatusOK || string(got.Body) != text {
			t.Errorf("attempt %s: got %d %q, want %q", attempt, got.Status, got.Body, text)
		}
	}
	first := w.Start(id)
	w.Print(id, api.Stderr, "<b>FATAL</b>: db password expired\n", false)
	want("1", "<b>FATAL</b>: db password expired\n")
	w.Finish(first, apitest.Exited(3))
	want("1", "<b>FATAL</b>: db password expired\n")
	w.Resume(id)
	w.Apply(state.LoseAttempt{AttemptID: w.Start(id)})
	last := w.Start(id)
	w.Print(id, api.Stderr, "fine\n", false)
	want("1", "<b>FATAL</b>: db password expired\n")
	w.Finish(last, apitest.Exited(0))
	want("1", "<b>FATAL</b>: db password expired\n")
	want("3", "fine\n")

	w.ProblemSays(w.Do("GET", output+"2", ""), http.StatusGone, api.CodeOutputLost, "lost with its node")
	w.ProblemSays(w.Do("GET", output+"4", ""), http.StatusNotFound, api.CodeNotFound, "it has had 3")
	for _, bad := range []string{"0", "-1", "first", "1&follow=true"} {
		if got := w.Do("GET", output+bad, ""); got.Status != http.StatusBadRequest {
			t.Errorf("attempt=%s: got %d, want 400", bad, got.Status)
		}
	}

	browser, page := w.SignedIn(apitest.Alice), "/ui/tasks/"+string(id)
	w.Shows(browser.Get(page), http.StatusOK, "Attempt 1 exited with 3", "&lt;b&gt;FATAL&lt;/b&gt;: db password expired",
		"Output of attempt 3")
	earlier := browser.Get(page + "?attempt=1&find=password")
	w.Shows(earlier, http.StatusOK, "Output of attempt 1", "<mark>password</mark>", "stream=stderr&amp;attempt=1")
	if got := browser.Get(page + "/output?stream=stderr&attempt=1"); !strings.Contains(string(got.Body), "FATAL") {
		t.Errorf("got the download %q, want the first attempt's", got.Body)
	}
}

func TestATaskThatIsCancelledBeforeItsRetryKeepsTheAttemptsOutput(t *testing.T) {
	w := apitest.NewWorld(t)
	id := w.Submitted(`{"image":"busybox","retry":{"program":1,"backoff":"1h"}}`)
	first := w.Start(id)
	w.Print(id, api.Stdout, "half", false)
	w.Finish(first, apitest.Exited(3))
	w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
	if got := w.Do("GET", "/v2/tasks/"+string(id)+"/output?attempt=1", ""); string(got.Body) != "half" {
		t.Errorf("got %d %q, want the attempt's output", got.Status, got.Body)
	}
}
