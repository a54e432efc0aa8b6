package gce

import (
	"context"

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
// passthrough load balancers:
// https://cloud.google.com/load-balancing/docs/health-checks#fw-netlb
var probeRanges = []string{"35.191.0.0/16", "130.211.0.0/22", "209.85.152.0/22", "209.85.204.0/22"}

// subnetRange has addresses for 4,091 machines. Docker's own networks are elsewhere.
const subnetRange = "10.240.0.0/20"

// network returns the cluster's network, with firewall rules that admit callers, health
// checks and the other nodes, and nobody to SSH.
func (bp *blueprint) network(ctx context.Context) []*resource {
	d, project := bp.d, bp.d.Project
	networks, subnetworks := bp.project.Compute.Networks, bp.project.Compute.Subnetworks
	network := &compute.Network{Name: d.Prefix(), Description: d.mark(), AutoCreateSubnetworks: false,
		RoutingConfig: &compute.NetworkRoutingConfig{RoutingMode: "REGIONAL"},
		// Without this field the API makes a legacy network.
		ForceSendFields: []string{"AutoCreateSubnetworks"}}
	subnet := &compute.Subnetwork{Name: d.named(d.Region), Description: d.mark(), Network: d.global("networks", network.Name),
		IpCidrRange: subnetRange, PrivateIpGoogleAccess: true}
	tcp := func(ports []string) *compute.FirewallAllowed {
		return &compute.FirewallAllowed{IPProtocol: "tcp", Ports: ports}
	}
	return []*resource{
		computeResource(bp.project, "network", network.Name, network, calls[compute.Network]{
			get:    networks.Get(project, network.Name).Context(ctx),
			insert: func(id string) changer { return networks.Insert(project, network).RequestId(id).Context(ctx) },
			delete: func(id string) changer { return networks.Delete(project, network.Name).RequestId(id).Context(ctx) },
		}),
		computeResource(bp.project, "subnetwork", subnet.Name, subnet, calls[compute.Subnetwork]{
			get: subnetworks.Get(project, d.Region, subnet.Name).Context(ctx),
			insert: func(id string) changer {
				return subnetworks.Insert(project, d.Region, subnet).RequestId(id).Context(ctx)
			},
			delete: func(id string) changer {
				return subnetworks.Delete(project, d.Region, subnet.Name).RequestId(id).Context(ctx)
			},
			state: func(s *compute.Subnetwork) string { return s.IpCidrRange },
		}),
		bp.firewall(ctx, &compute.Firewall{Name: d.named("public"), SourceRanges: []string{"0.0.0.0/0"},
			TargetTags: []string{d.named(roleControl)}, Allowed: []*compute.FirewallAllowed{tcp(publicPorts)}}),
		bp.firewall(ctx, &compute.Firewall{Name: d.named("health"), SourceRanges: probeRanges,
			TargetTags: []string{d.named(roleControl)}, Allowed: []*compute.FirewallAllowed{tcp(healthPorts)}}),
		bp.firewall(ctx, &compute.Firewall{Name: d.named("internal"), SourceTags: []string{d.Prefix()}, TargetTags: []string{d.Prefix()},
			Allowed: []*compute.FirewallAllowed{tcp(nodePorts), tcp(gossipPorts), {IPProtocol: "udp", Ports: gossipPorts}, {IPProtocol: "icmp"}}}),
	}
}

func (bp *blueprint) firewall(ctx context.Context, want *compute.Firewall) *resource {
	project, firewalls := bp.d.Project, bp.project.Compute.Firewalls
	want.Description, want.Direction = bp.d.mark(), "INGRESS"
	want.Network = bp.d.global("networks", bp.d.Prefix())
	return computeResource(bp.project, "firewall rule", want.Name, want, calls[compute.Firewall]{
		get:    firewalls.Get(project, want.Name).Context(ctx),
		insert: func(id string) changer { return firewalls.Insert(project, want).RequestId(id).Context(ctx) },
		delete: func(id string) changer { return firewalls.Delete(project, want.Name).RequestId(id).Context(ctx) },
		patch: func(id string, _ *compute.Firewall) changer {
			return firewalls.Patch(project, want.Name, want).RequestId(id).Context(ctx)
		},
	})
}

// nat returns what machines need to reach the Internet: nothing if they have external addresses.
func (bp *blueprint) nat(ctx context.Context) []*resource {
	if bp.d.ExternalAddresses {
		return nil
	}
	return []*resource{bp.router(ctx)}
}

// router is a Cloud Router whose only job is Cloud NAT. By default each machine would get 64 ports,
// and so at most 64 connections to one server, which is too few for a crawler.
func (bp *blueprint) router(ctx context.Context) *resource {
	d, routers := bp.d, bp.project.Compute.Routers
	want := &compute.Router{Name: d.Prefix(), Description: d.mark(), Network: d.global("networks", d.Prefix()),
		Nats: []*compute.RouterNat{{Name: d.Prefix(), NatIpAllocateOption: "AUTO_ONLY", SourceSubnetworkIpRangesToNat: "ALL_SUBNETWORKS_ALL_IP_RANGES",
			EnableDynamicPortAllocation: true, MinPortsPerVm: 1024,
			ForceSendFields: []string{"EnableEndpointIndependentMapping"}}}} // dynamic allocation needs it to be false
	// An operator may tune the NAT, for example to give it fixed addresses.
	known := &compute.Router{Name: want.Name, Description: want.Description}
	return computeResource(bp.project, "router", want.Name, known, calls[compute.Router]{
		get:    routers.Get(d.Project, d.Region, want.Name).Context(ctx),
		insert: func(id string) changer { return routers.Insert(d.Project, d.Region, want).RequestId(id).Context(ctx) },
		delete: func(id string) changer {
			return routers.Delete(d.Project, d.Region, want.Name).RequestId(id).Context(ctx)
		},
	})
}
