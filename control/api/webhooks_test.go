package api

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
)

// A world has no leader's loop, so none of these webhooks is called.

const webhookSecret = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"

func webhookTo(url string) string {
	return `"webhook":{"url":"` + url + `","secret":"` + webhookSecret + `"}`
}

func TestWebhooksThatMayNotBeCalledAreRefusedAtOnce(t *testing.T) {
	w, key := keyWorld(t, func(cfg *Config) {
		cfg.Policy().WebhookGuard.Allowed = []netip.Prefix{netip.MustParsePrefix("127.0.0.2/32")}
	})
	ann := key(access.Key{ID: "ann"})
	submit := func(url string) answer { return w.do(http.MethodPost, "/v2/tasks", v2(webhookTo(url)), ann...) }
	for _, url := range []string{"http://127.0.0.1/token", "http://localhost/token", "https://[::1]/token"} {
		a := submit(url)
		p := w.problem(a, http.StatusBadRequest, api.CodeInvalidTask)
		if len(p.Errors) != 1 || p.Errors[0].Pointer != "/webhook/url" || !strings.Contains(p.Errors[0].Detail, "webhook_allow") || strings.Contains(string(a.body), "token") {
			t.Errorf("%s: got %s", url, a.body)
		}
	}
	if a := submit("http://127.0.0.2/token"); a.status != http.StatusAccepted {
		t.Errorf("an allowed address: got %d %s", a.status, a.body)
	}
	w.change("ann", access.Ceilings{Networks: []string{"none"}}, access.FieldNetworks)
	p := w.problem(submit("https://hooks.example"), http.StatusForbidden, api.CodeForbidden)
	if len(p.Errors) != 1 || p.Errors[0].Pointer != "/webhook" || !strings.Contains(p.Detail, "may not use webhooks, because it may not use the network egress") {
		t.Errorf("without egress: got %+v", p)
	}
}

func TestWaitingDeliveriesAreListedForTheirOwner(t *testing.T) {
	w := newWorld(t, func(cfg *Config) {
		cfg.Webhooks.Tries = func(_ context.Context, ids []string) map[string]*ecsv1.DeliveryTries {
			return map[string]*ecsv1.DeliveryTries{ids[0]: {Count: 2, LastError: "why", Next: 1e18}}
		}
	})
	as := func(key string) []string { return []string{"Authorization", basic(key, key[:1]+"-secret")} }
	var ids []string
	for _, key := range []string{alice, bob, alice, alice} {
		id := w.task(w.do(http.MethodPost, "/v2/tasks", v2(webhookTo("https://hooks.example/token")), as(key)...)).ID
		w.apply(state.Stop{Task: task.ID(id), Outcome: task.Cancelled})
		ids = append(ids, id)
	}
	list := func(key, query string, waiting int, want ...string) api.WebhookList {
		t.Helper()
		page := decodeAs[api.WebhookList](t, w.do(http.MethodGet, "/v2/webhooks"+query, "", as(key)...))
		var got []string
		for _, d := range page.Deliveries {
			got = append(got, d.Event.Data.ID)
		}
		if strings.Join(got, " ") != strings.Join(want, " ") || page.Waiting != waiting {
			t.Fatalf("%s %s: got %v of %d, want %v of %d", key, query, got, page.Waiting, want, waiting)
		}
		return page
	}
	first := list(alice, "?limit=2", 3, ids[0], ids[2])
	if a, b := first.Deliveries[0], first.Deliveries[1]; a.Tries != 2 || a.LastError != "why" || a.NextTryAt.IsZero() || b.Tries != 0 || !b.NextTryAt.IsZero() {
		t.Errorf("got %+v, want tries only for the first", first.Deliveries)
	}
	if last := list(alice, "?limit=2&cursor="+first.Next, 3, ids[3]); last.Next != "" {
		t.Errorf("the last page has the cursor %q", last.Next)
	}
	list(olga, "", 0)
	list(olga, "?owner=bob", 1, ids[1])
	list(olga, "?owner=*", 4, ids...)
	w.problem(w.do(http.MethodGet, "/v2/webhooks?owner=bob", ""), http.StatusForbidden, api.CodeForbidden)
	w.problem(w.do(http.MethodGet, "/v2/webhooks?owner=*", ""), http.StatusForbidden, api.CodeForbidden)
	w.problem(w.do(http.MethodGet, "/v2/webhooks?cursor=x", ""), http.StatusBadRequest, api.CodeBadRequest)
}

func TestOwnersAndOperatorsRemoveWaitingDeliveries(t *testing.T) {
	w := newWorld(t)
	end := func(owner string, count int) {
		for range count {
			id := w.newID()
			w.apply(state.Submit{Task: &task.Task{ID: id, Owner: owner, Webhook: []byte("sealed")}})
			w.apply(state.Stop{Task: id, Outcome: task.Cancelled})
		}
	}
	end(alice, 1001) // more than one command removes
	end(bob, 2)
	end(root, 3)
	for _, query := range []string{"?owner=bob", "?owner=*"} {
		w.problem(w.do(http.MethodDelete, "/v2/webhooks"+query, ""), http.StatusForbidden, api.CodeForbidden)
	}
	w.problem(w.do(http.MethodDelete, "/v2/webhooks?limit=1", ""), http.StatusBadRequest, api.CodeBadRequest)
	w.catchUp = func() { end(alice, 1) } // this node does not have it yet
	for _, step := range []struct {
		key, owner    string
		removed, left int
	}{{alice, "", 1002, 5}, {alice, "", 0, 5}, {olga, "", 0, 5}, {olga, bob, 2, 3}, {olga, "*", 3, 0}} {
		client, err := api.New([]string{w.url}, step.key, step.key[:1]+"-secret")
		if err != nil {
			t.Fatal(err)
		}
		removed, err := client.RemoveWebhooks(t.Context(), step.owner)
		if left := w.Snapshot().DeliveryCount(); err != nil || removed != step.removed || left != step.left {
			t.Errorf("%+v: got %d removed, %d left, %v", step, removed, left, err)
		}
	}
}

func TestNoRoomDoesNotPoseAsAFullQueue(t *testing.T) {
	w := newWorld(t, func(c *Config) { c.Queue = slowQueue{} })
	w.refuse = &task.Error{Code: task.CodeNoRoom, Message: "because"}
	a := w.do(http.MethodPost, "/v2/tasks", hello)
	if p := w.problem(a, http.StatusTooManyRequests, "no_room"); strings.Contains(p.Title, "queue") || p.Limit != "" || a.header.Get("Retry-After") != "60" {
		t.Errorf("got %+v with Retry-After %s", p, a.header.Get("Retry-After"))
	}
}
