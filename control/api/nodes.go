package api

import (
	"context"
	"net/http"
	"strings"

	"ecs/control/history"
	"ecs/internal/task"
	"ecs/proto/api"
)

// nodeManager is the part of Cluster that acts on single nodes.
type nodeManager interface {
	clusterDescriber
	// Drain makes a node accept no new tasks, or accept them again.
	Drain(ctx context.Context, node task.NodeID, drain bool) (*task.Node, error)
	// RequestLeave makes an agent or control node leave the cluster. With force it also
	// removes a node that can't be reached. It returns before the node has left; detail
	// describes what happens next.
	RequestLeave(ctx context.Context, node string, force bool) (detail string, err error)
}

// nodeHandler serves /v2/nodes.
type nodeHandler struct {
	cluster nodeManager
	state   *stateView
	history *history.History
}

// list serves GET /v2/nodes.
func (h *nodeHandler) list(w http.ResponseWriter, r *http.Request) error {
	list, recent := api.NodeList{Nodes: []api.Node{}}, h.history.Nodes()
	for n := range h.state.Snapshot().Nodes() {
		list.Nodes = append(list.Nodes, renderNode(n, recent))
	}
	return writeJSON(w, http.StatusOK, list)
}

// get serves GET /v2/nodes/{id}.
func (h *nodeHandler) get(w http.ResponseWriter, r *http.Request) error {
	n, err := h.state.findNode(r, r.PathValue("id"))
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, renderNode(n, h.history.Nodes()))
}

// drain serves POST /v2/nodes/{id}/drain and /undrain.
func (h *nodeHandler) drain(drain bool) handle {
	return func(w http.ResponseWriter, r *http.Request) error {
		n, err := h.state.findNode(r, r.PathValue("id"))
		if err != nil {
			return err
		}
		n, err = h.cluster.Drain(r.Context(), n.ID, drain)
		if err != nil {
			return err
		}
		return writeJSON(w, http.StatusOK, renderNode(n, h.history.Nodes()))
	}
}

// leave serves POST /v2/nodes/{id}/leave.
func (h *nodeHandler) leave(w http.ResponseWriter, r *http.Request) error {
	values, err := query(r, []string{"force"})
	if err != nil {
		return err
	}
	force, err := boolOf(values, "force")
	if err != nil {
		return err
	}
	id, role, err := h.state.findMember(r, h.cluster.Info(r.Context()), r.PathValue("id"))
	if err != nil {
		return err
	}
	detail, err := h.cluster.RequestLeave(r.Context(), id, force)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, api.Leaving{Node: id, Role: role, Detail: detail})
}

func renderNode(n *task.Node, recent map[task.NodeID]api.RecentAttempts) api.Node {
	free := n.Free()
	labels, attributes := make(map[string]string), make(map[string]string)
	for name, value := range n.Attributes {
		if label, ok := strings.CutPrefix(name, task.AttributeLabel); ok {
			labels[label] = value
		} else if name != task.AttributeTeam {
			attributes[name] = value
		}
	}
	return api.Node{
		ID: string(n.ID), Name: n.Name, Zone: n.Zone, Status: string(n.Status), Drain: n.Drain, Unfit: n.Unfit,
		Capacity: renderCapacity(n.Capacity), Reserved: renderCapacity(n.Reserved), Free: renderCapacity(free),
		Attempts: n.Attempts, Labels: labels, Team: n.Team(), Attributes: attributes, Engine: n.Engine, Version: n.Version, Epoch: n.Epoch,
		RegisteredAt: n.RegisteredAt, Recent: recent[n.ID],
	}
}

func renderCapacity(c task.Capacity) api.Capacity {
	return api.Capacity{CPU: api.CPU(c.MilliCPU), Memory: api.Size(c.Memory)}
}
