package codec

import (
	"strings"

	"ecs/internal/task"
	"ecs/proto/api"
)

// RenderNode returns the JSON of an agent. recent has the last attempts of all agents.
func RenderNode(n *task.Node, recent map[task.NodeID]api.RecentAttempts) api.Node {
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
