package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"ecs/internal/task"
	"ecs/proto/api"
)

const seeNoLeader = `See "No leader" in the runbooks (ops/runbooks/README.md).`

// Cluster returns the checks for a cluster, which must run in order. The client may use any of its control nodes.
// If the first check gets no status of the cluster, the others do not apply, because each would wait and fail alike.
// Without a leader, the checks of the replicated state are skipped, because that state may be outdated.
func Cluster(client *api.Client, visitor Visitor) []Check {
	var status *api.Cluster
	controlNodes := func(ctx context.Context) []Finding {
		c, err := askStatus(ctx, client)
		if err != nil {
			remedy := seeNoLeader
			if p, ok := errors.AsType[*api.Problem](err); ok && (p.Code == api.CodeUnauthorized || p.Code == api.CodeForbidden) {
				remedy = "Use a valid key with the role operate, or run this command as root on a control node."
			}
			return []Finding{fault(remedy, "the cluster can't be checked: %v", err)}
		}
		status = c
		return voters(status)
	}
	ofStatus := func(name string, judge func(*api.Cluster) []Finding) Check {
		return Check{name, func(context.Context) []Finding {
			if status == nil {
				return nil
			}
			return judge(status)
		}}
	}
	withLeader := func(c Check) Check {
		return Check{c.Name, func(ctx context.Context) []Finding {
			if status == nil || status.Leader == "" {
				return nil
			}
			began := time.Now()
			found := c.run(ctx)
			if time.Since(began) < statusWithin {
				return found
			}
			// The check may have been slow because the cluster has failed meanwhile.
			if err := confirmLeader(ctx, client); err != nil {
				status = nil
				found = append(found, fault(seeNoLeader, "the cluster has failed, so later checks are skipped: %v", err))
			}
			return found
		}}
	}
	return []Check{
		{"control nodes", controlNodes},
		ofStatus("data", data),
		ofStatus("shared settings", sameSettings),
		ofStatus("versions", versions),
		ofStatus("certificates", certificates),
		withLeader(Check{"agents", func(ctx context.Context) []Finding { return allAgents(ctx, client, status.Voters) }}),
		withLeader(Check{"object store", func(ctx context.Context) []Finding { return objectStore(client.CheckObjectStore(ctx)) }}),
		withLeader(Check{"backups", func(ctx context.Context) []Finding {
			return backups(CheckBackups(ctx, client, status, true))
		}}),
		withLeader(Check{"keys", func(ctx context.Context) []Finding { return keyExpiries(ctx, client, time.Now()) }}),
		withLeader(Check{"schedules", func(ctx context.Context) []Finding { return schedules(ctx, client) }}),
		withLeader(visitor.Check(client)),
		withLeader(ofStatus("scaler", scaler)),
		withLeader(ofStatus("pools", pools)),
	}
}

func allAgents(ctx context.Context, client *api.Client, controls []api.Voter) []Finding {
	nodes, err := client.Nodes(ctx)
	if err != nil {
		return []Finding{fault("Look at the control nodes first.", "the agents can't be listed: %v", err)}
	}
	return slices.Concat(agents(nodes), ages(nodes, time.Now()), runtimes(nodes), hostLists(nodes),
		withdrawnOffers(nodes),
		enginePulls(nodes), privateNetworks(nodes, controls))
}

func voters(c *api.Cluster) []Finding {
	var found []Finding
	if c.Leader == "" {
		const remedy = "If other control nodes have a leader, this one is cut off or was removed. " +
			`Otherwise see "No leader" in the runbooks.`
		const detail = "control node %s sees no leader, so it accepts no task, " +
			"and the agents, the object store and the backups are not checked"
		found = append(found, fault(remedy, detail, nameOf(c, c.Node)))
	}
	if !c.Health.Ready {
		found = append(found, fault("See \"A control node's health check fails\" in the runbooks.", "control node %s is not ready: %s", nameOf(c, c.Node), strings.Join(c.Health.Reasons, "; ")))
	}
	present, zones := make(map[string]bool), make(map[string][]string)
	for _, m := range c.Members {
		present[m.ID] = true
	}
	total := 0
	for _, v := range c.Voters {
		if !v.Voter {
			continue
		}
		total++
		if !present[v.ID] {
			name := cmp.Or(v.Name, v.ID)
			found = append(found, fault("Start it, or remove it for good: ecsctl leave --force --role control --node "+name, "control node %s is gone, but still has a vote", name))
		}
		for _, m := range c.Members {
			if m.ID == v.ID {
				zones[m.Zone] = append(zones[m.Zone], m.Name)
			}
		}
	}
	if total < 3 {
		found = append(found, warn("Add control nodes until there are three: `ecsctl cluster init` on a control node prints the command.", "%d of at least 3 control nodes vote: the loss of one stops the cluster", total))
	}
	for _, zone := range slices.Sorted(maps.Keys(zones)) {
		if in := zones[zone]; total >= 3 && len(in)*2 > total {
			found = append(found, warn("Move control nodes to other zones (setting zone), or set the zone if they are in different ones.", "%s are all in zone %s, whose loss stops the cluster", strings.Join(in, ", "), zone))
		}
	}
	return or(found, "%d vote, and they are in %d zones", total, len(zones))
}

// nameOf returns the name of a control node, or its id if it has none.
func nameOf(c *api.Cluster, id string) string {
	for _, m := range c.Members {
		if m.ID == id {
			return cmp.Or(m.Name, id)
		}
	}
	for _, v := range c.Voters {
		if v.ID == id {
			return cmp.Or(v.Name, id)
		}
	}
	return id
}

func versions(c *api.Cluster) []Finding {
	nodes := make(map[string]int)
	for _, m := range c.Members {
		nodes[m.Version]++
	}
	if len(nodes) <= 1 {
		return well("all nodes run %s", c.Version)
	}
	var all []string
	for _, v := range slices.Sorted(maps.Keys(nodes)) {
		all = append(all, fmt.Sprintf("%d run %s", nodes[v], v))
	}
	return []Finding{warn("Finish the upgrade: ops/runbooks/upgrade.md", "the nodes have several versions: %s", strings.Join(all, ", "))}
}

func certificates(c *api.Cluster) []Finding {
	var found []Finding
	for _, w := range c.Health.Warnings {
		if !strings.Contains(w, namesRunbook) {
			found = append(found, warn("See ops/runbooks/keys-and-certificates.md.", "%s", w))
		}
	}
	return or(found, "none expires soon")
}

// scaler judges the program that adds and removes the machines of a cluster on Compute Engine.
func scaler(c *api.Cluster) []Finding {
	if c.Demand.ScalerError == "" {
		return nil // most clusters have none
	}
	return []Finding{warn("Remove the cause that the error names. The scaler tries again every minute.", "machines can't be added or removed: %s", c.Demand.ScalerError)}
}

func agents(nodes []api.Node) []Finding {
	var found []Finding
	ready := 0
	for _, n := range nodes {
		switch {
		case n.Status == "left": // its last report was that it is leaving
		case n.Status == "lost":
			found = append(found, warn("See \"An agent is lost\" in the runbooks. If the machine is gone for good: ecsctl leave --force --role agent --node "+n.Name, "agent %s is lost", n.Name))
		case n.Unfit != "":
			severity := fault
			if n.Drain || strings.HasPrefix(n.Unfit, task.Leaving) { // the operator expects no work of it
				severity = warn
			}
			found = append(found, severity("See \"An agent takes no tasks\" in the runbooks, and run `ecsctl doctor` on it.", "agent %s takes no tasks: %s", n.Name, n.Unfit))
		case n.Status == "ready" && !n.Drain:
			ready++
			for _, s := range n.SetAside {
				found = append(found, fault(`See "An agent is set aside" in the runbooks.`, "agent %s is set aside for %s, which other agents can start: %s", n.Name, s.Work, s.Reason))
			}
		}
	}
	if ready == 0 {
		found = append(found, fault("Add an agent: `ecsctl cluster init` on a control node prints the command.", "no agent takes tasks"))
	}
	return or(found, "%d take tasks", ready)
}

// hostLists names the agents that give tasks a network, but can't limit it to a list of hosts.
func hostLists(nodes []api.Node) (found []Finding) {
	lacking := make(map[string][]string) // by reason
	for _, n := range nodes {
		if why := n.Attributes[task.AttributeHostsWhy]; why != "" && n.Status == "ready" && n.Attributes[task.AttributeEgress] == "true" {
			lacking[why] = append(lacking[why], n.Name)
		}
	}
	for _, why := range slices.Sorted(maps.Keys(lacking)) {
		found = append(found, Finding{Severity: Advice, Remedy: `See "Set up a node" in docs/tasks/network.md.`,
			Detail: "tasks with an allowlist can't run on " + firstNames(lacking[why]) + ": " + why})
	}
	return found
}

// runtimes recommends direct starts for the agents that have not tried them, and names those that use them
// only for tasks without a network. An agent that has tried and failed gives a reason, which `ecsctl nodes ls` shows.
func runtimes(nodes []api.Node) []Finding {
	var untried []string
	fallBack := make(map[string][]string) // by reason
	for _, n := range nodes {
		switch why := n.Attributes[task.AttributeDirectEgressWhy]; {
		case n.Status != "ready" || n.Unfit != "":
		case why != "":
			fallBack[why] = append(fallBack[why], n.Name)
		case n.Attributes[task.AttributeDirect] == "" && n.Attributes[task.AttributeDirectWhy] == "":
			untried = append(untried, n.Name)
		}
	}
	var found []Finding
	for _, why := range slices.Sorted(maps.Keys(fallBack)) {
		found = append(found, Finding{Severity: Advice, Remedy: `See "Network" in docs/operate/runtimes.md.`,
			Detail: "tasks with a network start slowly, through Docker Engine, on " + firstNames(fallBack[why]) + ": " + why})
	}
	if len(untried) == 0 {
		return found
	}
	return append(found, Finding{Severity: Advice, Detail: "tasks would start several times as fast on " + firstNames(untried) + " without Docker Engine",
		Remedy: "Upgrade the agent if it is older than ecsctl, and remove `runtime: docker` from /etc/ecs/agent.yaml " +
			"or from deployment.json. See docs/operate/runtimes.md."})
}

// firstNames sorts names, lists the first few and counts the others.
func firstNames(names []string) string {
	const most = 5
	slices.Sort(names)
	list := strings.Join(names[:min(len(names), most)], ", ")
	if len(names) > most {
		list += fmt.Sprintf(" and %d more", len(names)-most)
	}
	return list
}
