package nodes_test

import (
	"net/http"
	"testing"

	"ecs/control/state"
	"ecs/internal/task"
	"ecs/proto/api"
	"ecs/test/fake/apitest"
)

func TestContainersOfOneNodeOrOfAll(t *testing.T) {
	w := apitest.NewWorld(t)
	for _, path := range []string{"/v2/containers", "/v2/containers?node=agent-1", "/v2/containers?node=a1"} {
		if list := apitest.DecodeAs[api.ContainerList](t, w.Do(http.MethodGet, path, "")); len(list.Containers) != 1 || list.Containers[0].Node != "a1" {
			t.Errorf("%s: got %+v, want the container of a1", path, list)
		}
	}
	w.Problem(w.Do(http.MethodGet, "/v2/containers?node=nobody", ""), http.StatusNotFound, api.CodeNotFound)
	w.Problem(w.Do(http.MethodGet, "/v2/containers?nodes=a1", ""), http.StatusBadRequest, api.CodeBadRequest)
}

func TestNodesAreFoundByIDOrName(t *testing.T) {
	w := apitest.NewWorld(t)
	w.Apply(state.Register{Node: task.Node{ID: "a2", Name: "twin", Zone: "b"}})
	w.Apply(state.Register{Node: task.Node{ID: "a3", Name: "twin", Zone: "c"}})
	for path, id := range map[string]string{"/v2/nodes/a1": "a1", "/v2/nodes/agent-1": "a1", "/v2/nodes/a2": "a2"} {
		if got := apitest.DecodeAs[api.Node](t, w.Do(http.MethodGet, path, "")); got.ID != id {
			t.Errorf("%s: got %+v, want %s", path, got, id)
		}
	}
	w.Problem(w.Do(http.MethodGet, "/v2/nodes/twin", ""), http.StatusBadRequest, api.CodeBadRequest)
	w.Problem(w.Do(http.MethodPost, "/v2/nodes/none/drain", ""), http.StatusNotFound, api.CodeNotFound)
	for _, drain := range []bool{true, false} {
		verb := map[bool]string{true: "drain", false: "undrain"}[drain]
		got := apitest.DecodeAs[api.Node](t, w.Do(http.MethodPost, "/v2/nodes/a1/"+verb, ""))
		if got.Drain != drain || w.Snapshot().Node("a1").Drain != drain {
			t.Errorf("%s: got %+v", verb, got)
		}
	}
	w.Start(w.Submitted(apitest.Hello))
	list := apitest.DecodeAs[api.NodeList](t, w.Do(http.MethodGet, "/v2/nodes", ""))
	if len(list.Nodes) != 3 || list.Nodes[0].Reserved.CPU != 250 || list.Nodes[0].Free.CPU != 63750 || list.Nodes[0].Attempts != 1 || list.Nodes[0].Reserved.Memory != 256<<20 {
		t.Errorf("got %+v, want three nodes and the reservations of the first", list.Nodes)
	}
}
