package doctor

import (
	"ecs/internal/task"
	"ecs/proto/api"
)

// enginePulls names the agents that leave downloads from registries to Docker Engine.
func enginePulls(nodes []api.Node) []Finding {
	var names []string
	for _, n := range nodes {
		if n.Status != "left" && n.Status != "lost" && n.Attributes[task.AttributeEnginePulls] == "true" {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Finding{layersLeak("on " + firstNames(names) + ", the agent has no proxy of its own")}
}

// layersLeak is the warning about a node on which Docker Engine pulls. The engine reuses a layer that it has without
// asking whether the registry would serve it to this owner. agentsProxy says what is known about the agent's proxy.
func layersLeak(agentsProxy string) Finding {
	const remedy = "Give the agent the proxy with its password: put HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT into a " +
		"file that only root can read, name that as EnvironmentFile with `systemctl edit ecs-agent`, " +
		"and restart the agent."
	const detail = "%s, and Docker Engine's proxy needs a password. The engine then pulls images, " +
		"so any owner with a copy of a private image's manifest can run its layers from the node's cache"
	return warn(remedy, detail, agentsProxy)
}
