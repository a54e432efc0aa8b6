package api

import (
	"context"
	"net/http"
	"testing"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Containers has each node answer with one container, and also lists it as missing, so that both
// are checked against openapi.yaml.
func (w *world) Containers(_ context.Context, nodes []*task.Node) api.ContainerList {
	list := api.ContainerList{Containers: []api.Container{}, Unlisted: []api.UnlistedNode{}}
	for _, n := range nodes {
		list.Containers = append(list.Containers, api.Container{Node: string(n.ID), CPU: 250, StartedAt: time.Now()})
		list.Unlisted = append(list.Unlisted, api.UnlistedNode{Node: string(n.ID)})
	}
	return list
}

func TestContainersOfOneNodeOrOfAll(t *testing.T) {
	w := newWorld(t)
	for _, path := range []string{"/v2/containers", "/v2/containers?node=agent-1", "/v2/containers?node=a1"} {
		if list := decodeAs[api.ContainerList](t, w.do(http.MethodGet, path, "")); len(list.Containers) != 1 || list.Containers[0].Node != "a1" {
			t.Errorf("%s: got %+v, want the container of a1", path, list)
		}
	}
	w.problem(w.do(http.MethodGet, "/v2/containers?node=nobody", ""), http.StatusNotFound, api.CodeNotFound)
	w.problem(w.do(http.MethodGet, "/v2/containers?nodes=a1", ""), http.StatusBadRequest, api.CodeBadRequest)
}
