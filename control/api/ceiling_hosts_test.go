package api_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/hostlist"
	"ecs/internal/objectstore/storetest"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

// limitedWorld returns a world whose key ann may reach these hosts, and a function that posts with that key.
// A world calls no webhook, and runs no program.
func limitedWorld(t *testing.T, hosts []string) (*apitest.E2BWorld, func(path, body string) apitest.Answer) {
	w := apitest.NewE2BWorldWith(t, func(cfg *apitest.Config) {
		apitest.KeepingFiles(new(storetest.Memory))(cfg)
		cfg.Tasks = prompt{cfg.Reader.(*apitest.World)}
	}, access.Key{ID: "ann", Ceilings: access.Ceilings{Hosts: hosts}})
	node := *w.Snapshot().Node("a1")
	node.Attributes = map[string]string{task.AttributeExec: "true", task.AttributeEgress: "true", task.AttributeHosts: "true"}
	w.Apply(state.Register{Node: node})
	return w, func(path, body string) apitest.Answer {
		return w.Do(http.MethodPost, path, body, "Authorization", apitest.Basic("ann", "secret"))
	}
}

func TestADefaultNetworkBecomesTheHostsOfTheKey(t *testing.T) {
	for network, hosts := range map[task.Network][]string{task.NetworkHosts: {"*.a.test", "b.test:22"}, task.NetworkNone: {}} {
		w, post := limitedWorld(t, hosts)
		post("/v1.0/tasks", `{"docker_image":"busybox","tag":"1","cmd":["true"]}`)
		post("/v1.1/tasks", `{"docker_image":"busybox:1","cmd":["true"]}`)
		w.Create("ann", `{"templateID":"busybox:1"}`)
		build := apitest.DecodeAs[map[string]any](t, w.Do(http.MethodPost, "/v3/templates", `{"name":"a"}`, apitest.E2BKey("ann")...))["buildID"]
		w.Want(http.StatusAccepted, "", http.MethodPost, fmt.Sprint("/v2/templates/a/builds/", build), `{"fromImage":"busybox:1"}`, apitest.E2BKey("ann")...)
		all := slices.Collect(w.Snapshot().Newest(0))
		if len(all) != 4 {
			t.Fatalf("got %d tasks, want 4", len(all))
		}
		for _, got := range all {
			if s := got.Spec; s.Network != network || !slices.Equal(s.AllowHosts, hosts) {
				t.Errorf("API %v: got %s with %q, want %s with %q", got.API, s.Network, s.AllowHosts, network, hosts)
			}
		}
		if got := w.Task(post("/v2/tasks", `{"image":"busybox:1"}`)).Spec; got.Network != "none" || got.AllowHosts != nil {
			t.Errorf("API v2: got %+v, want no network", got)
		}
	}
}

func TestTasksBatchesAndRetriesKeepToTheHostsOfTheKey(t *testing.T) {
	const webhook = `,"webhook":{"url":"https://token.b.test/","secret":"whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIz"}`
	for _, c := range []struct {
		members, beside, says string
		enough                []string
	}{
		{`,"network":"egress"`, "", "--allow-host", nil},
		{`,"allow_hosts":["a.test","a.test:22"]`, "", "may not reach a.test:22, because it may reach only a.test", []string{"*.test:*"}},
		{"", webhook, "may not call this host", []string{"*.b.test"}},
	} {
		w, post := limitedWorld(t, c.enough)
		one, batch := `{"image":"busybox:1"`+c.members+c.beside+`}`, `{"task":{"image":"busybox:1"`+c.members+`}`+c.beside+"}\n{}"
		accepted := w.Task(post("/v2/tasks", one)).Spec
		old := "/v2/batches/" + w.Batch(post("/v2/batches", batch)).ID
		w.Batch(post(old+"/cancel", ""))
		if got := w.Batch(post(old+"/retry", "")).Spec; got.Network != accepted.Network || !slices.Equal(got.AllowHosts, accepted.AllowHosts) {
			t.Errorf("a retry: got %+v, want the network of %+v", got, accepted)
		}
		w.SetCeilings("ann", access.Ceilings{Hosts: []string{"a.test"}}, access.FieldHosts)
		for path, body := range map[string]string{"/v2/tasks": one, "/v2/batches": batch, old + "/retry": ""} {
			got := w.Problem(post(path, body), http.StatusForbidden, api.CodeForbidden).Detail
			if !strings.Contains(got, c.says) || !strings.Contains(got, "ecsctl keys update ann --hosts") || strings.Contains(got, "token") {
				t.Errorf("%s: got %q, want %q, the remedy and nothing of a URL", path, got, c.says)
			}
		}
	}
}

func TestARetryReplacesTheNetworkWithinTheHostsOfTheKey(t *testing.T) {
	for _, network := range []string{`"network":"none"`, `"network":"egress"`, `"allow_hosts":["b.test"]`} {
		w, post := limitedWorld(t, nil)
		old := "/v2/batches/" + w.Batch(post("/v2/batches", `{"task":{"image":"busybox:1",`+network+"}}\n{}")).ID
		w.Batch(post(old+"/cancel", ""))
		w.SetCeilings("ann", access.Ceilings{Hosts: []string{"a.test"}}, access.FieldHosts)
		w.Problem(post(old+"/retry", `{"allow_hosts":["c.test"]}`), http.StatusForbidden, api.CodeForbidden)
		w.Problem(post(old+"/retry", `{"allow_hosts":["http://a.test"]}`), http.StatusBadRequest, api.CodeInvalidTask)
		for list, want := range map[string][]string{`["A.test"]`: {"a.test"}, `[]`: nil} {
			retry := w.Batch(post(old+"/retry", `{"allow_hosts":`+list+`}`))
			w.Batch(post("/v2/batches/"+retry.ID+"/cancel", ""))
			if got := retry.Spec; got.Network != "hosts" || !slices.Equal(got.AllowHosts, want) {
				t.Errorf("%s after %s: got %s with %q", list, network, got.Network, got.AllowHosts)
			}
		}
	}
}

func TestAFullListFitsIntoAKeyButNotIntoAnAuditRecord(t *testing.T) {
	var hosts []string
	for i := range hostlist.MaxEntries {
		hosts = append(hosts, fmt.Sprintf("host%d.test", i))
	}
	list := `["` + strings.Join(hosts, `","`) + `"]`
	w, kept := auditedWorld(t, false)
	w.Submitted(apitest.BodyV2(`"allow_hosts":` + list))
	record := kept.All(t, 1)[0]
	if named, _ := record["allow_hosts"].([]any); len(named) != 100 || record["more_hosts"] != 900.0 {
		t.Errorf("got %v, want 100 hosts and the number of the others", record)
	}
	a := w.Do(http.MethodPost, "/v2/keys", `{"role":"run","hosts":`+list+`}`)
	if k := apitest.DecodeAs[api.Key](t, a); k.Ceilings == nil || !slices.Equal(k.Hosts, hosts) {
		t.Errorf("got %d %.200s, want a key with all hosts", a.Status, a.Body)
	}
}

func TestResultsOfTasksAndItemsNameTheRefusedHosts(t *testing.T) {
	w := apitest.BatchWorld(t)
	b := w.Batch(w.Do(http.MethodPost, "/v2/batches", apitest.BatchOf(1)))
	id, result := w.Item(b, 0).ID, apitest.Exited(0)
	result.RefusedHosts = []task.RefusedHost{{Host: "a.test:22", Reason: task.HostNotListed, LastAt: b.SubmittedAt}}
	w.Finish(w.Start(id), result)
	for _, path := range []string{"/v2/tasks/" + string(id), "/v2/batches/" + b.ID + "/results"} {
		if got := w.Do(http.MethodGet, path, "").Body; !strings.Contains(string(got), `"refused_hosts":[{"host":"a.test:22","reason":"not_listed",`) {
			t.Errorf("%s: got %s", path, got)
		}
	}
}
