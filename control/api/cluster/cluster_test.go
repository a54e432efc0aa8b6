package cluster_test

import (
	"net/http"
	"slices"
	"testing"

	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestMembersHaveTheirNames(t *testing.T) {
	w := apitest.NewWorld(t)
	w.ClusterInfo.Members = []api.Member{{ID: "c1", Name: "control-1", Role: "control", Zone: "a"}, {ID: "a1", Role: "agent", Zone: "a"}, {ID: "a9", Role: "agent", Zone: "b"}}
	var names []string
	for _, m := range apitest.DecodeAs[api.Cluster](t, w.Do(http.MethodGet, "/v2/cluster", "")).Members {
		names = append(names, m.Name)
	}
	if want := []string{"control-1", "agent-1", ""}; !slices.Equal(names, want) {
		t.Errorf("got %q, want %q: the names of registered agents are in the replicated state", names, want)
	}
}

func TestTheGossipKeyIsRotatedOnceAtATimeByAdmins(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Problem(w.Do(http.MethodPost, "/v2/cluster/gossip-key", "", "Authorization", apitest.Basic(apitest.Olga, "o-secret")), http.StatusForbidden, api.CodeForbidden)
	a := w.Do(http.MethodPost, "/v2/cluster/gossip-key", "")
	if k := apitest.DecodeAs[api.GossipKey](t, a); a.Status != http.StatusAccepted || k.Step != api.RotationAdd || k.Next != "bb" || k.StartedBy != apitest.Root {
		t.Errorf("got %d %s", a.Status, a.Body)
	}
	w.Problem(w.Do(http.MethodPost, "/v2/cluster/gossip-key", ""), http.StatusConflict, api.CodeRotation)
	w.Problem(w.Do(http.MethodPost, "/v2/cluster/gossip-key?now=1", ""), http.StatusBadRequest, api.CodeBadRequest)
	c := apitest.DecodeAs[api.Cluster](t, w.Do(http.MethodGet, "/v2/cluster", ""))
	if k := c.GossipKey; len(k.Waiting) != 1 || !k.Waiting[0].Gone || k.Waiting[0].Name != "one" || len(k.Skipped) != 1 {
		t.Errorf("got %+v", k)
	}
}

func TestAPortDomainMustBeAnotherSiteThanTheAPI(t *testing.T) {
	w := apitest.NewWorld(t)
	for body, want := range map[string]int{
		`{"port_domain": "ports.example.com"}`:   http.StatusBadRequest,
		`{"port-domain": "*.Example.COM.:8443"}`: http.StatusBadRequest,
		`{"port_domain": "https://example.net"}`: http.StatusBadRequest,
		`{"port_domain": "example.net"}`:         http.StatusOK,
		`{"port_domain": ""}`:                    http.StatusOK,
		`{"port_domain": null}`:                  http.StatusOK,
	} {
		if a := w.Do(http.MethodPatch, "/v2/cluster/settings", body, "Host", "ecs.example.com:8448"); a.Status != want {
			t.Errorf("%s: got %d %s, want %d", body, a.Status, a.Body, want)
		}
	}
}
