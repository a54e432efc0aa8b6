package api

import (
	"context"
	"net/http"

	"ecs/internal/task"
	"ecs/proto/api"
)

// Containers asks agents for their running containers.
type Containers interface {
	// Containers collects the containers of the nodes. Nodes that do not answer in time are
	// listed in the result.
	Containers(ctx context.Context, nodes []*task.Node) api.ContainerList
}

// containerHandler serves /v2/containers.
type containerHandler struct {
	agents Containers
	state  *stateView
}

// list serves GET /v2/containers.
func (h *containerHandler) list(w http.ResponseWriter, r *http.Request) error {
	q, err := query(r, []string{"node"})
	if err != nil {
		return err
	}
	nodes, err := h.nodesToAsk(r, q.Get("node"))
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, h.agents.Containers(r.Context(), nodes))
}

// nodesToAsk returns the node with a name, or without one all nodes that may run tasks.
func (h *containerHandler) nodesToAsk(r *http.Request, name string) (nodes []*task.Node, err error) {
	if name != "" {
		n, err := h.state.findNode(r, name)
		return []*task.Node{n}, err
	}
	// With an old state, a node would be missing from a list that claims to be complete.
	if err := h.state.sync(r.Context()); err != nil {
		return nil, err
	}
	for n := range h.state.Snapshot().Nodes() {
		if n.Status != task.Lost && n.Status != task.Left {
			nodes = append(nodes, n)
		}
	}
	return nodes, nil
}
