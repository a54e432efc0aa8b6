package batches_test

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const inBerlin = `{"cron":"30 2 * * *","time_zone":"Europe/Berlin","overlap":true,"task":{"image":"busybox:1","command":["date"]}}`

func startAt(at string) string { return "/v2/schedules/a/start?at=" + url.QueryEscape(at) }

func TestTheTimeOfACatchUp(t *testing.T) {
	w := apitest.BatchWorld(t)
	w.Do(http.MethodPut, "/v2/schedules/a", inBerlin)
	for at, want := range map[string]string{
		"2025-01-31":                "2025-01-31T02:30:00+01:00",
		"2025-03-30":                "2025-03-30T03:00:00+02:00",
		"2025-10-26":                "2025-10-26T02:30:00+02:00",
		"2025-07-01T04:00":          "2025-07-01T04:00:00+02:00",
		"2025-07-01 04:00 +02:00":   "2025-07-01T04:00:00+02:00",
		"2025-07-01T23:00:01.5Z":    "2025-07-02T01:00:01+02:00",
		"2025-10-26T02:30:00+01:00": "2025-10-26T02:30:00+01:00",
	} {
		if a := w.Do(http.MethodPost, startAt(at), ""); !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: got %s, want %s", at, a.Body, want)
		}
	}
	refuses := func(at, advice string) {
		t.Helper()
		a := w.Do(http.MethodPost, startAt(at), "")
		if a.Status != http.StatusBadRequest || !strings.Contains(string(a.Body), advice) {
			t.Errorf("%s: got %d %s, want %q", at, a.Status, a.Body, advice)
		}
	}
	refuses("", "is not a time")
	refuses("yesterday", "is not a time")
	refuses("2200-01-01", "future")
	refuses("0001-01-01T00:00:00Z", "too early")
	refuses("2025-03-30T02:30", "skipped")
	refuses("2025-10-26T02:30", "2025-10-26T02:30:00+02:00 or 2025-10-26T02:30:00+01:00")
	w.Do(http.MethodPut, "/v2/schedules/a", strings.Replace(inBerlin, "30 2 * * *", "0 3,15 * * mon", 1))
	refuses("2025-01-06", "ambiguous")
	refuses("2025-01-07", "not due")

	w.Do(http.MethodPut, "/v2/schedules/a", strings.Replace(inBerlin, `"command"`, `"env":["ECS_SCHEDULED_AT=mine"],"command"`, 1))
	refuses("2025-01-06", "sets ECS_SCHEDULED_AT itself")
	run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", ""))
	if env := w.Snapshot().Batch(task.ID(run.ID)).Template.Spec.Env; !slices.Equal(env, []string{"ECS_SCHEDULED_AT=mine"}) {
		t.Errorf("got the variables %q", env)
	}
}

func TestAnIdempotencyKeyStandsForOneTime(t *testing.T) {
	w, key := apitest.BatchWorld(t), []string{"Idempotency-Key", "k"}
	w.Do(http.MethodPut, "/v2/schedules/a", inBerlin)
	run := w.Batch(w.Do(http.MethodPost, startAt("2025-01-31"), "", key...))
	if again := w.Batch(w.Do(http.MethodPost, startAt("2025-01-31"), "", key...)); again.ID != run.ID {
		t.Error("a repeated request has started another run")
	}
	w.Problem(w.Do(http.MethodPost, startAt("2025-01-30"), "", key...), http.StatusConflict, api.CodeKeyConflict)
	w.Problem(w.Do(http.MethodPost, "/v2/schedules/a/start", "", key...), http.StatusConflict, api.CodeKeyConflict)
}

func TestAStartDuringARunSaysWhatToDo(t *testing.T) {
	w := apitest.BatchWorld(t)
	w.Do(http.MethodPut, "/v2/schedules/a", nightly)
	run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", ""))
	got := string(w.Do(http.MethodPost, "/v2/schedules/a/start", "").Body)
	if strings.Contains(got, "too late") || !strings.Contains(got, "batch cancel "+run.ID) {
		t.Errorf("got %s", got)
	}
}

func TestAScheduleThatIsNotReplacedKeepsItsLateRun(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Now = func() time.Time { return time.Now().Add(24 * time.Hour) } })
	want := w.Do(http.MethodPut, "/v2/schedules/a", nightly)
	other := strings.NewReplacer("0 3", "0 4", `"command"`, `"secrets":["MISSING"],"command"`).Replace(nightly)
	w.Problem(w.Do(http.MethodPut, "/v2/schedules/a", other), http.StatusNotFound, api.CodeNoSecret)
	if got := w.Do(http.MethodGet, "/v2/schedules/a", ""); string(got.Body) != string(want.Body) {
		t.Errorf("got %s, want %s", got.Body, want.Body)
	}
}

func TestAStoppedScheduleIsShownToItsTeamAndCannotBeResumed(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	ada, mate := key(access.Key{ID: "ada", Team: "data"}), key(access.Key{ID: "mate", Team: "data"})
	w.Do(http.MethodPut, "/v2/schedules/a", nightly, ada...)
	w.Apply(state.RevokeKey{ID: "ada"})
	shows := func(path string, as []string, want bool) {
		t.Helper()
		if a := w.Do(http.MethodGet, path, "", as...); strings.Contains(string(a.Body), `"reason":"stopped"`) != want {
			t.Errorf("%s: got %s", path, a.Body)
		}
	}
	shows("/v2/overview", mate, true)
	shows("/v2/schedules", mate, true)
	shows("/v2/overview", key(access.Key{ID: "stranger"}), false)
	shows("/v2/overview?owner=*", key(access.Key{ID: apitest.Olga, Role: access.Operate}), true)

	w.Do(http.MethodPost, "/v2/schedules/a/pause", "", mate...)
	w.Problem(w.Do(http.MethodPost, "/v2/schedules/a/resume", "", mate...), http.StatusConflict, api.CodeStale)
	shows("/v2/schedules", mate, false)
}
