package gce

import (
	"context"
	"strings"

	"google.golang.org/api/compute/v1"
)

// Ports of the instances.
var (
	publicPorts = []string{"80", "443"}
	healthPorts = []string{"8080"}
	// Between nodes: calls, Raft, output; gossip of control nodes and of agents.
	nodePorts   = []string{"443", "7448-7450"}
	gossipPorts = []string{"7946-7947"}
)

// probeRanges are the addresses from which Google checks the health of backends of
// passthrough load balancers. For internal ones it uses only the first two:
// https://cloud.google.com/load-balancing/docs/health-check-concepts#ip-ranges
var probeRanges = []string{"35.191.0.0/16", "130.211.0.0/22", "209.85.152.0/22", "209.85.204.0/22"}

// formerProbeRanges are those that the page no longer lists for these balancers, so a company's rules may lack them.
var formerProbeRanges = probeRanges[1:3]

// rules are the firewall rules that a cluster needs. They admit nobody to SSH.
type rules struct{ callers, health, nodes *compute.Firewall }

func (r rules) all() []*compute.Firewall { return []*compute.Firewall{r.callers, r.health, r.nodes} }

func rulesOf(d *Deployment) rules {
	rule := func(purpose string, allowed ...*compute.FirewallAllowed) *compute.Firewall {
		if d.subnet.shared { // clusters of other projects may have the same name, and their rules are in the same project
			purpose = d.Project[strings.IndexByte(d.Project, ':')+1:] + "-" + purpose
		}
		return &compute.Firewall{Name: d.named(purpose), Description: d.mark(), Network: d.subnet.network,
			Direction: "INGRESS", Allowed: allowed}
	}
	tcp := func(ports []string) *compute.FirewallAllowed {
		return &compute.FirewallAllowed{IPProtocol: "tcp", Ports: ports}
	}
	r := rules{callers: rule("public", tcp(publicPorts)), health: rule("health", tcp(healthPorts)),
		nodes: rule("internal", tcp(nodePorts), tcp(gossipPorts), &compute.FirewallAllowed{IPProtocol: "udp", Ports: gossipPorts},
			&compute.FirewallAllowed{IPProtocol: "icmp"})}
	r.callers.SourceRanges, r.health.SourceRanges = d.Access.callers(d.subnet), probeRanges
	if d.Access.Internal {
		r.health.SourceRanges = probeRanges[:2]
	}
	if !d.subnet.given {
		controls, all := []string{d.named(roleControl)}, []string{d.Prefix()}
		r.callers.TargetTags, r.health.TargetTags = controls, controls
		r.nodes.SourceTags, r.nodes.TargetTags = all, all
		return r
	}
	// Everybody who has a machine in a company's network can give it any tag, but not the cluster's accounts.
	controls, all := []string{d.account(roleControl)}, []string{d.account(roleControl), d.account(roleAgent)}
	r.callers.TargetServiceAccounts, r.health.TargetServiceAccounts = controls, controls
	r.nodes.SourceServiceAccounts, r.nodes.TargetServiceAccounts = all, all
	return r
}

// firewalls returns the rules that ECS creates. Those of a Shared VPC are left to its owner.
func (bp *blueprint) firewalls(ctx context.Context) []*resource {
	if bp.d.subnet.shared {
		return nil
	}
	r := rulesOf(bp.d)
	lasting := *r.callers
	if bp.d.Access.allowed == nil { // only allow_from may open what a person has closed
		lasting.SourceRanges = nil
	}
	return []*resource{bp.firewall(ctx, r.callers, &lasting), bp.firewall(ctx, r.health, r.health), bp.firewall(ctx, r.nodes, r.nodes)}
}

// firewall describes a rule that is created as first, and from then on has to keep the fields of want.
func (bp *blueprint) firewall(ctx context.Context, first, want *compute.Firewall) *resource {
	project, firewalls := bp.d.Project, bp.project.Compute.Firewalls
	return computeResource(bp.project, "firewall rule", want.Name, want, calls[compute.Firewall]{
		get:    firewalls.Get(project, want.Name).Context(ctx),
		insert: func(id string) changer { return firewalls.Insert(project, first).RequestId(id).Context(ctx) },
		delete: func(id string) changer { return firewalls.Delete(project, want.Name).RequestId(id).Context(ctx) },
		patch: func(id string, _ *compute.Firewall) changer {
			return firewalls.Patch(project, want.Name, want).RequestId(id).Context(ctx)
		},
		state: func(f *compute.Firewall) string { return strings.Join(f.SourceRanges, ", ") },
	})
}
