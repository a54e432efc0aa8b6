package webhooks_test

import (
	"context"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
	"ecs/test/fake/apitest"
)

// A world has no leader's loop, so none of these webhooks is called.

const webhookSecret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"

func webhookTo(url string) string {
	return `"webhook":{"url":"` + url + `","secret":"` + webhookSecret + `"}`
}

func TestWebhooksThatMayNotBeCalledAreRefusedAtOnce(t *testing.T) {
	w, key := apitest.KeyWorld(t, func(cfg *apitest.Config) {
		cfg.Policy().WebhookGuard.Allowed = []netip.Prefix{netip.MustParsePrefix("127.0.0.2/32")}
	})
	ann := key(access.Key{ID: "ann"})
	submit := func(url string) apitest.Answer {
		return w.Do(http.MethodPost, "/v2/tasks", apitest.BodyV2(webhookTo(url)), ann...)
	}
	for _, url := range []string{"http://127.0.0.1/token", "http://localhost/token", "https://[::1]/token"} {
		a := submit(url)
		p := w.Problem(a, http.StatusBadRequest, api.CodeInvalidTask)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != "/webhook/url" || !strings.Contains(p.Errors[0].Detail, "webhook_allow") || strings.Contains(string(a.Body), "token") {
			t.Errorf("%s: got %s", url, a.Body)
		}
	}
	if a := submit("http://127.0.0.2/token"); a.Status != http.StatusAccepted {
		t.Errorf("an allowed address: got %d %s", a.Status, a.Body)
	}
	w.SetCeilings("ann", access.Ceilings{Networks: []string{"none"}}, access.FieldNetworks)
	p := w.Problem(submit("https://hooks.example"), http.StatusForbidden, api.CodeForbidden)
	if len(p.Errors) != 1 || p.Errors[0].Pointer != "/webhook" || !strings.Contains(p.Detail, "may not use webhooks, because it may not use the network egress") {
		t.Errorf("without egress: got %+v", p)
	}
}

func TestWaitingDeliveriesAreListedForTheirOwner(t *testing.T) {
	w := apitest.NewWorld(t, func(cfg *apitest.Config) {
		cfg.Webhooks.Tries = func(_ context.Context, ids []string) map[string]*ecsv1.DeliveryTries {
			return map[string]*ecsv1.DeliveryTries{ids[0]: {Count: 2, LastError: "why", Next: 1e18}}
		}
	})
	as := func(key string) []string { return []string{"Authorization", apitest.Basic(key, key[:1]+"-secret")} }
	var ids []string
	for _, key := range []string{apitest.Alice, apitest.Bob, apitest.Alice, apitest.Alice} {
		id := w.Task(w.Do(http.MethodPost, "/v2/tasks", apitest.BodyV2(webhookTo("https://hooks.example/token")), as(key)...)).ID
		w.Apply(state.Stop{Task: task.ID(id), Outcome: task.Cancelled})
		ids = append(ids, id)
	}
	list := func(key, query string, waiting int, want ...string) api.WebhookList {
		t.Helper()
		page := apitest.DecodeAs[api.WebhookList](t, w.Do(http.MethodGet, "/v2/webhooks"+query, "", as(key)...))
		var got []string
		for _, d := range page.Deliveries {
			got = append(got, d.Event.Data.ID)
		}
		if strings.Join(got, " ") != strings.Join(want, " ") || page.Waiting != waiting {
			t.Fatalf("%s %s: got %v of %d, want %v of %d", key, query, got, page.Waiting, want, waiting)
		}
		return page
	}
	first := list(apitest.Alice, "?limit=2", 3, ids[0], ids[2])
	if a, b := first.Deliveries[0], first.Deliveries[1]; a.Tries != 2 || a.LastError != "why" || a.NextTryAt.IsZero() || b.Tries != 0 || !b.NextTryAt.IsZero() {
		t.Errorf("got %+v, want tries only for the first", first.Deliveries)
	}
	if last := list(apitest.Alice, "?limit=2&cursor="+first.Next, 3, ids[3]); last.Next != "" {
		t.Errorf("the last page has the cursor %q", last.Next)
	}
	list(apitest.Olga, "", 0)
	list(apitest.Olga, "?owner=bob", 1, ids[1])
	list(apitest.Olga, "?owner=*", 4, ids...)
	w.Problem(w.Do(http.MethodGet, "/v2/webhooks?owner=bob", ""), http.StatusForbidden, api.CodeForbidden)
	w.Problem(w.Do(http.MethodGet, "/v2/webhooks?owner=*", ""), http.StatusForbidden, api.CodeForbidden)
	w.Problem(w.Do(http.MethodGet, "/v2/webhooks?cursor=x", ""), http.StatusBadRequest, api.CodeBadRequest)
}

func TestOwnersAndOperatorsRemoveWaitingDeliveries(t *testing.T) {
	w := apitest.NewWorld(t)
	end := func(owner string, count int) {
		for range count {
			id := w.NewID()
			w.Apply(state.Submit{Task: &task.Task{ID: id, Owner: owner, Webhook: []byte("sealed")}})
			w.Apply(state.Stop{Task: id, Outcome: task.Cancelled})
		}
	}
	end(apitest.Alice, 1001) // more than one command removes
	end(apitest.Bob, 2)
	end(apitest.Root, 3)
	for _, query := range []string{"?owner=bob", "?owner=*"} {
		w.Problem(w.Do(http.MethodDelete, "/v2/webhooks"+query, ""), http.StatusForbidden, api.CodeForbidden)
	}
	w.Problem(w.Do(http.MethodDelete, "/v2/webhooks?limit=1", ""), http.StatusBadRequest, api.CodeBadRequest)
	w.OnSync = func() { end(apitest.Alice, 1) } // this node does not have it yet
	for _, step := range []struct {
		key, owner    string
		removed, left int
	}{{apitest.Alice, "", 1002, 5}, {apitest.Alice, "", 0, 5}, {apitest.Olga, "", 0, 5}, {apitest.Olga, apitest.Bob, 2, 3}, {apitest.Olga, "*", 3, 0}} {
		client, err := api.New([]string{w.URL}, step.key, step.key[:1]+"-secret")
		if err != nil {
			t.Fatal(err)
		}
		removed, err := client.RemoveWebhooks(t.Context(), step.owner)
		if left := w.Snapshot().DeliveryCount(); err != nil || removed != step.removed || left != step.left {
			t.Errorf("%+v: got %d removed, %d left, %v", step, removed, left, err)
		}
	}
}
