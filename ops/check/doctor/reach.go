package doctor

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"ecs/internal/netguard"
	"ecs/internal/task"
	"ecs/proto/api"
)

const closeNetworks = "Upgrade the agent. First set egress_allow to the private networks that tasks need, " +
	"because the upgrade closes all others. See \"Private networks\" in docs/operate/security.md."

// privateNetworks says which private networks the settings of the agents leave open to tasks.
func privateNetworks(nodes []api.Node, controls []api.Voter) (found []Finding) {
	agents := make(map[Finding][]string)
	for _, n := range nodes {
		hasNetwork := n.Attributes[task.AttributeEgress] == "true" || n.Attributes[task.AttributeHosts] == "true"
		if hasNetwork && n.Status != "left" && n.Status != "lost" {
			f := reachOf(n.Attributes, controls)
			agents[f] = append(agents[f], n.Name)
		}
	}
	for _, f := range slices.SortedFunc(maps.Keys(agents), func(a, b Finding) int { return strings.Compare(a.Detail, b.Detail) }) {
		f.Detail = "on " + firstNames(agents[f]) + ", " + f.Detail
		found = append(found, f)
	}
	return found
}

// reachOf judges the settings that one agent reports.
func reachOf(attributes map[string]string, controls []api.Voter) Finding {
	p, known := netguard.PolicyOf(attributes[task.AttributeReach])
	if !known {
		return warn(closeNetworks, "tasks may reach private networks, because the agent is of an earlier release")
	}
	f := Finding{Severity: OK, Detail: "tasks reach no private network"}
	if len(p.Allow) > 0 {
		f.Detail += " except " + netguard.Join(p.Allow, ", ") + " (egress_allow)"
		if exposed := exposedControls(p, controls); len(exposed) > 0 {
			f = warn("Name only the servers that tasks need in egress_allow, or add the cluster's subnets to egress_deny, and restart the agent.",
				"egress_allow opens %s, so tasks may reach the control nodes at %s", netguard.Join(p.Allow, ", "), firstNames(exposed))
		}
	}
	if len(p.ListsAllow) > 0 {
		f.Detail += "; allowlists may lead to " + netguard.Join(p.ListsAllow, ", ") + " (hosts_private)"
	}
	return f
}

// exposedControls returns the addresses of the control nodes that lie in an allowed network and are not denied.
// It leaves out an address that is allowed by itself, because the operator has chosen that machine.
func exposedControls(p netguard.Policy, controls []api.Voter) (exposed []string) {
	for _, control := range controls {
		at, err := netip.ParseAddrPort(control.Addr)
		addr := at.Addr()
		if err != nil || addr.IsLoopback() || slices.Contains(p.Allow, netip.PrefixFrom(addr, addr.BitLen())) {
			continue
		}
		if slices.ContainsFunc(p.Allow, func(n netip.Prefix) bool { return n.Contains(addr) }) && p.ForEgress(nil).Permits(addr) {
			exposed = append(exposed, addr.String())
		}
	}
	return exposed
}
