package gce

import (
	"context"

	"google.golang.org/api/compute/v1"
)

// network returns the network and the subnet that ECS creates: nothing if deployment.json names a subnet.
func (bp *blueprint) network(ctx context.Context) []*resource {
	if bp.d.subnet.given {
		return nil
	}
	d, project := bp.d, bp.d.Project
	networks, subnetworks := bp.project.Compute.Networks, bp.project.Compute.Subnetworks
	network := &compute.Network{Name: d.Prefix(), Description: d.mark(), AutoCreateSubnetworks: false,
		RoutingConfig: &compute.NetworkRoutingConfig{RoutingMode: "REGIONAL"},
		// Without this field the API makes a legacy network.
		ForceSendFields: []string{"AutoCreateSubnetworks"}}
	subnet := &compute.Subnetwork{Name: d.named(d.Region), Description: d.mark(), Network: d.global("networks", network.Name),
		IpCidrRange: subnetRange, PrivateIpGoogleAccess: true}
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
	}
}

// nat returns what machines need to reach the Internet: nothing if they have external addresses.
// The owner of a given subnet has chosen its way to the Internet.
func (bp *blueprint) nat(ctx context.Context) []*resource {
	if bp.d.ExternalAddresses || bp.d.subnet.given {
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
