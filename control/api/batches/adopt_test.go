package batches_test

import (
	"bytes"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/telemetry"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

const adopt = "/v2/schedules/a/adopt"

func webhookAt(host string) string {
	return `"webhook":{"url":"https://` + host + `/","secret":"whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"}`
}

func TestAnAdoptedScheduleKeepsItsPastAndOutlivesItsEarlierKey(t *testing.T) {
	var audit apitest.Records
	w, key := apitest.KeyWorld(t, apitest.ReallySealed, func(c *apitest.Config) { c.Audit = telemetry.NewAudit(&audit) })
	ada, bob := key(access.Key{ID: "ada", Team: "data"}), key(access.Key{ID: "bob", Team: "data"})
	w.Do(http.MethodPut, "/v2/schedules/a", `{"cron":"0 3 * * *","overlap":true,`+webhookAt("ada.test")+
		`,"task":{"image":"busybox:1","registry_auth":{"username":"u","password":"p"}}}`, ada...)
	w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", "", ada...))
	w.Do(http.MethodPost, "/v2/schedules/a/pause", "", ada...)
	before := w.Snapshot().Schedules().Find("team:data", "a")

	a := w.Do(http.MethodPost, adopt, "{"+webhookAt("bob.test")+"}", bob...)
	if s := apitest.DecodeAs[api.Schedule](t, a); !strings.Contains(s.Warning, "keeps the registry credentials") {
		t.Errorf("got %s", a.Body)
	}
	after := w.Snapshot().Schedules().Find("team:data", "a")
	if !after.Paused || !reflect.DeepEqual(after.Runs, before.Runs) || after.DueTimes != before.DueTimes {
		t.Errorf("got %+v, want the pause, the runs and the due times of %+v", after, before)
	}
	if record := audit.All(t, 4)[3]; record["who"] != "bob" || record["former_key"] != "ada" {
		t.Errorf("got the audit record %v", record)
	}

	var snapshot bytes.Buffer
	if err := w.Snapshot().Write(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := w.Store.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	w.Apply(state.RevokeKey{ID: "ada", Stop: true})
	run := w.Batch(w.Do(http.MethodPost, "/v2/schedules/a/start", "", bob...))
	hook := w.Snapshot().Schedules().Find("team:data", "a").Input.Template.Webhook
	if run.SubmittedBy != "bob" || len(hook) == 0 || bytes.Equal(hook, before.Input.Template.Webhook) {
		t.Errorf("got the run %+v and the webhook %q, want those of bob", run, hook)
	}
}

func TestAnAdoptionNeedsTheTeamAndFitsItsPresentQuotas(t *testing.T) {
	w, key := apitest.KeyWorld(t)
	ada, bob := key(access.Key{ID: "ada", Team: "data"}), key(access.Key{ID: "bob", Team: "data"})
	w.Do(http.MethodPut, "/v2/schedules/a", "{"+webhookAt("ada.test")+","+nightly[1:], ada...)
	stored := w.Snapshot().Schedules().Find("team:data", "a")

	admin := key(access.Key{ID: "root", Role: access.Admin})
	w.Problem(w.Do(http.MethodPost, adopt, "", admin...), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodPost, adopt+"?owner=team:data", "", admin...), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(w.Do(http.MethodPost, adopt, `{"webhook":{}}`, bob...), http.StatusBadRequest, api.CodeInvalidTask)
	w.SetCeilings("bob", access.Ceilings{MilliCPU: 1}, access.FieldCPU)
	w.ProblemSays(w.Do(http.MethodPost, adopt, "", bob...), http.StatusForbidden, api.CodeForbidden, "max-cpus")
	w.SetCeilings("bob", access.Ceilings{Hosts: []string{"bob.test"}}, access.FieldCPU, access.FieldHosts)
	a := w.Do(http.MethodPost, adopt, "{"+webhookAt("ada.test")+"}", bob...)
	w.ProblemSays(a, http.StatusForbidden, api.CodeForbidden, "may not call this host")
	if w.Snapshot().Schedules().Find("team:data", "a") != stored {
		t.Fatal("a refused adoption has changed the schedule")
	}
	// The quota forbids the earlier webhook, which does not count.
	if a := w.Do(http.MethodPost, adopt, "", bob...); apitest.DecodeAs[api.Schedule](t, a).SubmittedBy != "bob" {
		t.Errorf("got %s", a.Body)
	}
}
