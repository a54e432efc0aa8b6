package e2b_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/test/fake/apitest"
)

// enforcingLists lets the world's node take sandboxes with lists of hosts.
func enforcingLists(w *apitest.E2BWorld) *apitest.E2BWorld {
	node := *w.Snapshot().Node("a1")
	node.Attributes = maps.Clone(node.Attributes)
	node.Attributes[task.AttributeHosts], node.Attributes[task.AttributeHeaders] = "true", "true"
	w.Apply(state.Register{Node: node})
	return w
}

// networkWorld has a key for each kind of ceiling on the network.
func networkWorld(t *testing.T, alwaysList bool) *apitest.E2BWorld {
	return enforcingLists(apitest.NewE2BWorldWith(t, func(c *apitest.Config) { c.Policy().E2B.HostLists = alwaysList },
		access.Key{ID: "free", Role: access.Operate},
		access.Key{ID: "listed", Ceilings: access.Ceilings{Hosts: []string{"*.a.test"}}},
		access.Key{ID: "empty", Ceilings: access.Ceilings{Hosts: []string{}}},
		access.Key{ID: "offline", Ceilings: access.Ceilings{Networks: []string{"none"}}}))
}

func networkOf(t *task.Task) string {
	return strings.TrimSpace(string(t.Spec.Network) + " " + strings.Join(t.Spec.AllowHosts, " "))
}

func TestTheNetworkOfANewSandboxFollowsItsRulesItsKeyAndTheSetting(t *testing.T) {
	const online, closed = `{"allow_internet_access":true}`, `{"network":{"denyOut":["0.0.0.0/0","::/0"]}}`
	usual, listing := networkWorld(t, false), networkWorld(t, true)
	for _, c := range []struct{ key, body, usually, withSetting string }{
		{"free", `{}`, "egress", "hosts *"},
		{"free", online, "egress", "hosts *"},
		{"free", offline, "none", "hosts"},
		{"free", closed, "hosts", "hosts"},
		{"free", `{"network":{"allowOut":[],"denyOut":[],"rules":{},"egressProxy":null}}`, "egress", "hosts *"},
		{"free", `{"network":{"allowOut":["0.0.0.0/0","::/0"]}}`, "hosts *", "hosts *"},
		{"free", `{"network":{"denyOut":["192.0.2.1"]}}`, "hosts * !192.0.2.1", "hosts * !192.0.2.1"},
		{"free", `{"network":{"rules":{"b.test":[]}}}`, "hosts *", "hosts *"},
		{"free", `{"allow_internet_access":false,"network":{"rules":{"b.test":[]}}}`, "hosts", "hosts"},
		{"listed", `{"network":{"rules":{"b.test":[]}}}`, "hosts *.a.test", "hosts *.a.test"},
		{"listed", `{}`, "hosts *.a.test", "hosts *.a.test"},
		{"listed", online, "hosts *.a.test", "hosts *.a.test"},
		{"listed", offline, "none", "hosts"},
		{"listed", closed, "hosts", "hosts"},
		{"listed", `{"allow_internet_access":false,"network":{"allowOut":["X.a.test"]}}`, "hosts x.a.test", "hosts x.a.test"},
		{"empty", `{}`, "none", "hosts"},
		{"offline", `{}`, "none", "none"},
		{"offline", closed, "none", "none"},
		{"offline", `{"network":{"denyOut":["192.0.2.1"]}}`, "none", "none"},
	} {
		first, _ := usual.Create(c.key, c.body)
		second, _ := listing.Create(c.key, c.body)
		if networkOf(first) != c.usually || networkOf(second) != c.withSetting {
			t.Errorf("got %q and %q, want %+v", networkOf(first), networkOf(second), c)
		}
	}
	for _, w := range []*apitest.E2BWorld{usual, listing} {
		w.Want(403, "--networks", "POST", "/v2/sandboxes", online, apitest.E2BKey("offline")...)
		w.Want(403, "--hosts", "POST", "/v2/sandboxes", online, apitest.E2BKey("empty")...)
		w.Want(403, "leave out the rules", "POST", "/v2/sandboxes", `{"network":{"rules":{"b.test":[]}}}`, apitest.E2BKey("offline")...)
	}
}

func TestBadRulesAreRefusedAndChangeNothing(t *testing.T) {
	w, key := networkWorld(t, true), apitest.E2BKey("listed")
	box, enter := w.Create("listed", offline)
	path := "/sandboxes/" + string(box.ID) + "/network"
	for _, c := range []struct {
		status      int
		rules, want string
	}{
		{400, `{"allowOut":["x.a.test"]}`, "needs denyOut"},
		{400, `{"allowOut":["x.a.test"],"denyOut":["::/0"]}`, "needs denyOut"},
		{400, `{"allowOut":["https://x.a.test"]}`, "without the scheme"},
		{400, `{"allowOut":["!192.0.2.1"]}`, "belongs in denyOut"},
		{400, `{"denyOut":["x.a.test"]}`, "names can only be allowed"},
		{400, `{"denyOut":["0.0.0.0"]}`, "0.0.0.0/0 for all traffic"},
		{400, `{"denyOut":[null]}`, "must be a host's address"},
		{400, `{"denyOut":[` + strings.Repeat(`"::1",`, 2000) + `"::1"]}`, "at most 1000"},
		{403, `{"allowOut":["b.test"],"denyOut":["0.0.0.0/0"]}`, "may not reach b.test"},
		{403, `{"allowOut":["0.0.0.0/0"]}`, "may not reach *"},
		{403, `{"allowOut":["192.0.2.1"]}`, "may not reach 192.0.2.1"},
		{403, `{"denyOut":["192.0.2.1"]}`, "leave denyOut out"},
		{501, `{"deny_out":["0.0.0.0/0"]}`, "the field deny_out"},
		{501, `{"egressProxy":{"address":"x.a.test:1080"}}`, "allow the proxy"},
		{501, `{"dnsServers":["192.0.2.1"]}`, "name servers"},
	} {
		w.Want(c.status, c.want, "POST", "/v2/sandboxes", `{"network":`+c.rules+`}`, key...)
		w.Want(c.status, c.want, "PUT", path, c.rules, key...)
	}
	w.Want(400, "JSON object", "PUT", path, "", key...)
	w.Want(400, "JSON object", "PUT", path, "null", key...)
	w.Want(400, "to close the network", "PUT", path, `{"allow_internet":false}`, key...)
	w.Want(400, "to close the network", "PUT", path, `{"allow_hosts":[]}`, key...)
	w.Want(404, "was not found", "PUT", path, "{}", apitest.E2BKey("free")...)
	w.Want(401, "", "PUT", path, "{}", enter[2:]...)
	w.Want(501, "", "PUT", path, "{}", enter...)
	if got := networkOf(w.Snapshot().Task(box.ID)); got != "hosts" {
		t.Errorf("got %q, want an empty list", got)
	}
}

func TestAnUpdateReplacesAllRules(t *testing.T) {
	w := networkWorld(t, false)
	for _, c := range []struct{ key, body, allow, deny string }{
		{"free", `{}`, `["0.0.0.0/0"]`, `[]`},
		{"free", `{"allowOut":[],"rules":{},"newer":null}`, `["0.0.0.0/0"]`, `[]`},
		{"free", offline, `[]`, `["0.0.0.0/0"]`},
		{"free", `{"allow_internet_access":true,"allowOut":["*","b.test:22"],"denyOut":["0.0.0.0/0"]}`, `["*","b.test:22"]`, `["0.0.0.0/0"]`},
		{"free", `{"allowOut":["192.0.2.1"],"denyOut":["192.0.2.0/24"]}`, `["192.0.2.1"]`, `["192.0.2.0/24"]`},
		{"listed", `{}`, `["*.a.test"]`, `["0.0.0.0/0"]`},
		{"listed", `{"allow_internet_access":true}`, `["*.a.test"]`, `["0.0.0.0/0"]`},
	} {
		box, _ := w.Create(c.key, `{"network":{"allowOut":["old.a.test"],"denyOut":["0.0.0.0/0"]}}`)
		path, key := "/sandboxes/"+string(box.ID), apitest.E2BKey(c.key)
		w.Want(204, "", "PUT", path+"/network", c.body, key...)
		w.Want(200, fmt.Sprintf(`"allowInternetAccess":%t,"network":{"allowOut":%s,"denyOut":%s`, c.body != offline, c.allow, c.deny), "GET", path, "", key...)
	}
	for body, remedy := range map[string]string{`{}`: "allowOut: ['0.0.0.0/0']", offline: "denyOut: ['0.0.0.0/0']"} {
		box, _ := w.Create("free", body)
		w.Want(409, remedy, "PUT", "/sandboxes/"+string(box.ID)+"/network", offline, apitest.E2BKey("free")...)
	}
}

func TestForksHaveTheNewestList(t *testing.T) {
	w, ann := enforcingLists(savingWorld(t, asItIs)), apitest.E2BKey("ann")
	box, _ := w.Create("ann", `{"network":{"allowOut":["0.0.0.0/0"]}}`)
	path := "/sandboxes/" + string(box.ID)
	w.Want(204, "", "PUT", path+"/network", `{"allowOut":["a.test"],"denyOut":["0.0.0.0/0"]}`, ann...)
	w.Want(201, `"allowOut":["a.test"]`, "POST", path+"/fork", "", ann...)
	w.Want(204, "", "POST", path+"/pause", "", ann...)
	w.Want(204, "", "PUT", path+"/network", offline, ann...)
	w.Want(201, `"allowOut":[],"denyOut":["0.0.0.0/0"]`, "POST", path+"/fork", "", ann...)
}

func TestAResumeWithoutANodeForListsDoesNotBlameAFullCluster(t *testing.T) {
	w, ann := enforcingLists(savingWorld(t, asItIs)), apitest.E2BKey("ann")
	box, _ := w.Create("ann", `{"network":{"denyOut":["0.0.0.0/0"]}}`)
	path := "/sandboxes/" + string(box.ID)
	w.Want(204, "", "POST", path+"/pause", "", ann...)
	node := *w.Snapshot().Node("a1")
	node.Attributes = maps.Clone(node.Attributes)
	delete(node.Attributes, task.AttributeHosts)
	w.Apply(state.Register{Node: node})
	w.Want(503, "no node of the cluster has what this sandbox needs", "POST", path+"/connect", "", ann...)
	w.Want(200, `"state":"paused"`, "GET", path, "", ann...)
}
