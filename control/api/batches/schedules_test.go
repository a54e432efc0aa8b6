package batches_test

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
	"ecs/test/fake/layers"
)

const nightly = `{"cron":"0 3 * * *","time_zone":"Asia/Tokyo",
	"task":{"image":"busybox:1","command":["date"]}}`

func TestSchedulesBelongToTheirOwner(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	if err := w.PutKey(t.Context(), access.Key{ID: apitest.Alice, Role: access.Run}, "a-secret"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"c", "a", "b"} {
		a := w.Do(http.MethodPut, "/v2/schedules/"+name, nightly)
		if s := apitest.DecodeAs[api.Schedule](t, a); len(s.Next) != 5 || s.Next[0].UTC().Hour() != 18 || s.Items != 1 {
			t.Fatalf("got %s", a.Body)
		}
	}
	names := ""
	for page := (api.ScheduleList{}); names == "" || page.Next != ""; names += page.Schedules[0].Name {
		page = apitest.DecodeAs[api.ScheduleList](t, w.Do(http.MethodGet, "/v2/schedules?limit=1&cursor="+url.QueryEscape(page.Next), ""))
	}
	if names != "abc" {
		t.Errorf("the pages have %q", names)
	}
	run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", "", "Idempotency-Key", "k"))
	if again := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", "", "Idempotency-Key", "k")); again.ID != run.ID {
		t.Error("a repeated request has started another run")
	}
	w.Problem(w.Do(http.MethodPost, "/v2/schedules/b/start", "", "Idempotency-Key", "k"), http.StatusConflict, api.CodeKeyConflict)

	bob := key(access.Key{ID: apitest.Bob})
	if a := w.Do(http.MethodGet, "/v2/schedules?cursor=a~"+apitest.Alice, "", bob...); len(apitest.DecodeAs[api.ScheduleList](t, a).Schedules) > 0 {
		t.Errorf("another key sees %s", a.Body)
	}
	w.Problem(w.Do(http.MethodGet, "/v2/batches/a", "", bob...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodPost, "/v2/schedules/a/start", "", bob...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodDelete, "/v2/schedules/a?owner="+apitest.Alice, "", bob...), http.StatusForbidden, api.CodeForbidden)

	w.Apply(state.RevokeKey{ID: apitest.Alice, Stop: true})
	a := w.Do(http.MethodGet, "/v2/schedules/a?owner="+apitest.Alice, "", key(access.Key{ID: apitest.Olga, Role: access.Operate})...)
	if s := apitest.DecodeAs[api.Schedule](t, a); !strings.Contains(s.StoppedBecause, "revoked") || len(s.Next) > 0 {
		t.Errorf("an operator sees %s", a.Body)
	}
}

func TestABadScheduleLeavesTheEarlierOne(t *testing.T) {
	w := apitest.BatchWorld(t)
	want := w.Do(http.MethodPut, "/v2/schedules/a", nightly)
	for body, advice := range map[string]string{
		strings.Replace(nightly, "0 3", "0 25", 1):   "*/15 8-17",
		strings.Replace(nightly, "Asia/", "", 1):     "Europe/Berlin",
		`{"task":{"image":"busybox:1"}}`:             "0 3 * * *",
		`{"cron":"@daily",` + apitest.BatchOf(1)[1:]: api.BatchType,
	} {
		if a := w.Do(http.MethodPut, "/v2/schedules/a", body); a.Status != http.StatusBadRequest || !strings.Contains(string(a.Body), advice) {
			t.Errorf("%s: got %d %s", body, a.Status, a.Body)
		}
	}
	if got := w.Do(http.MethodGet, "/v2/schedules/a", ""); string(got.Body) != string(want.Body) {
		t.Errorf("got %s, want %s", got.Body, want.Body)
	}
}

func TestALateRunIsRecordedWhenItsScheduleGetsOtherTimes(t *testing.T) {
	w := apitest.NewWorld(t, func(c *apitest.Config) { c.Now = func() time.Time { return time.Now().Add(72 * time.Hour) } })
	w.Do(http.MethodPut, "/v2/schedules/a", nightly)
	s := apitest.DecodeAs[api.Schedule](t, w.Do(http.MethodPut, "/v2/schedules/a", strings.Replace(nightly, "0 3", "0 4", 1)))
	if len(s.Runs) != 1 || s.Runs[0].Until.Sub(s.Runs[0].DueAt) != 48*time.Hour || !strings.Contains(s.Runs[0].Reason, "other times") {
		t.Errorf("got the runs %+v", s.Runs)
	}
}

func FuzzScheduleHead(f *testing.F) {
	f.Add([]byte(nightly))
	f.Add([]byte(`{"cron":"@daily","overlap":true,"name":"a","columns":[""],"task":{"image":"a"}}`))
	f.Fuzz(func(t *testing.T, line []byte) {
		if h, err := codec.ParseScheduleHead(line, "a"); err == nil && (h.Timing.Cron == "" || h.Timing.TimeZone == "" || h.Name != "") {
			t.Errorf("got %+v", h)
		}
	})
}

func TestAScheduleSaysWhenItsKeyExpires(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	ends := time.Now().Add(time.Hour)
	ada := key(access.Key{ID: "ada", Team: "data", Expiry: access.Expiry{ExpiresAt: ends}})
	w.Do(http.MethodPut, "/v2/schedules/a", nightly, ada...)
	a := w.Do(http.MethodGet, "/v2/schedules", "", key(access.Key{ID: "bob", Team: "data"})...)
	if got := apitest.DecodeAs[api.ScheduleList](t, a).Schedules[0].KeyExpiresAt; !got.Equal(ends) {
		t.Errorf("got %s, want %s", got, ends)
	}
}

func TestLikelyMistakesInAScheduleAreRefused(t *testing.T) {
	w := apitest.NewWorld(t)
	for body, want := range map[string]string{
		strings.Replace(nightly, "* * *", "1-7 * */7", 1):       "sun#1",
		strings.Replace(nightly, "* * *", "* * 1/2", 1):         "1-6/2",
		strings.Replace(nightly, `"date"`, `"date","+\\%F"`, 1): "write +%F",
	} {
		got := apitest.DecodeAs[api.Problem](t, w.Do(http.MethodPut, "/v2/schedules/a", body))
		if got.Status != http.StatusBadRequest || len(got.Errors) != 1 || !strings.Contains(got.Errors[0].Detail, want) {
			t.Errorf("%s: got %+v, want %q", body, got, want)
		}
	}
	w.Problem(w.Do(http.MethodGet, "/v2/schedules/a", ""), http.StatusNotFound, api.CodeNotFound)
	asInCron := strings.Replace(nightly, "* * *", "1-7 * sun", 1)
	got := apitest.DecodeAs[api.Schedule](t, w.Do(http.MethodPut, "/v2/schedules/a", asInCron))
	if !strings.Contains(got.Warning, "sun#1") {
		t.Errorf("got the warning %q", got.Warning)
	}
}

func TestRunsHaveTheTimeZoneThatWasNamedSinceTheUpgrade(t *testing.T) {
	w := apitest.NewWorld(t, apitest.BeforeUpgrade)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionTimeZones - 1})
	wantZone := func(want string) {
		t.Helper()
		run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", ""))
		w.Batch(w.Do(http.MethodPost, "/v2/batches/"+run.ID+"/cancel", ""))
		retry := w.Batch(w.Do(http.MethodPost, "/v2/batches/"+run.ID+"/retry", ""))
		w.Batch(w.Do(http.MethodPost, "/v2/batches/"+retry.ID+"/cancel", ""))
		for _, id := range []string{run.ID, retry.ID} {
			if got := w.Snapshot().Batch(task.ID(id)).TimeZone; got != want {
				t.Errorf("got the zone %q, want %q", got, want)
			}
		}
		s := apitest.DecodeAs[api.Schedule](t, w.Do(http.MethodGet, "/v2/schedules/a", ""))
		if s.SetsTZ != (want != "") || len(s.Spec.Env) > 0 {
			t.Errorf("with the zone %q: got %+v", want, s)
		}
	}
	w.Do(http.MethodPut, "/v2/schedules/a", nightly)
	w.Apply(state.UseLogVersion{LogVersion: state.LogVersionTimeZones})
	wantZone("")
	for _, zone := range []string{"Asia/Tokyo", "Europe/Berlin", "UTC", ""} {
		w.Do(http.MethodPut, "/v2/schedules/a", strings.Replace(nightly, "Asia/Tokyo", zone, 1))
		wantZone(zone)
	}
}

func TestRemovingASecretOrAnImageNamesItsSchedules(t *testing.T) {
	w := apitest.NewSandboxWorld(t, apitest.KeepingFiles(new(storetest.Memory)))
	w.Pushed("crawler", layers.File("a", "1"))
	w.Do(http.MethodPut, "/v2/secrets/TOKEN", `{"value":"hush"}`)
	w.Do(http.MethodPut, "/v2/secrets/UNUSED", `{"value":"hush"}`)
	for name, task := range map[string]string{
		"a": `"i","secrets":["T=TOKEN"]`, "b": `"ecs.internal/crawler:latest","secrets":["TOKEN"]`, "c": `"i"`,
	} {
		w.Do(http.MethodPut, "/v2/schedules/"+name, `{"cron":"@daily","task":{"image":`+task+`}}`)
	}
	for path, want := range map[string]string{"secrets/TOKEN": "a, b", "images/stored?name=crawler": "b", "secrets/UNUSED": ""} {
		a := w.Do(http.MethodDelete, "/v2/"+path, "", "Authorization", apitest.Basic(apitest.Alice, "a-secret"))
		_, got, _ := strings.Cut(a.Header.Get(api.HeaderNotice), "stored again: ")
		if a.Status != http.StatusNoContent || got != want {
			t.Errorf("%s: got %d and the schedules %q, want %q", path, a.Status, got, want)
		}
	}
}
