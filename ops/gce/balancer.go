package gce

import (
	"context"
	"slices"

	"google.golang.org/api/compute/v1"
)

const (
	healthPort = 8080
	healthPath = "/readyz" // see NewHealth in control/api/server.go
	// drainSeconds is how long connections to an instance may last after it was taken out
	// of its group: the longest request that waits for a task, 10 minutes, and a minute.
	drainSeconds = 660
)

// balancer returns the static address and the passthrough load balancer behind it: a
// forwarding rule for the ports 80 and 443, and a backend service with one instance group
// in each zone. Only control instances are in the groups.
func (bp *blueprint) balancer(ctx context.Context) []*resource {
	all := []*resource{bp.address(ctx), bp.healthCheck(ctx)}
	var backends []*compute.Backend
	for _, zone := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(bp.d.Zones, bp.occupied)))) {
		group := bp.instanceGroup(ctx, zone)
		all = append(all, group)
		// CONNECTION is the only mode of passthrough load balancers.
		backends = append(backends, &compute.Backend{BalancingMode: "CONNECTION", Group: bp.d.zonal(zone, "instanceGroups", group.name)})
	}
	return append(all, bp.backendService(ctx, backends), bp.forwardingRule(ctx))
}

// scheme returns Google's word for the kind of the cluster's address and load balancer.
func scheme(d *Deployment) string {
	if d.Access.Internal {
		return "INTERNAL"
	}
	return "EXTERNAL"
}

func (bp *blueprint) address(ctx context.Context) *resource {
	d, addresses := bp.d, bp.project.Compute.Addresses
	first := &compute.Address{Name: d.Prefix(), Description: d.mark(), AddressType: scheme(d)}
	kind := "address"
	if d.Access.Internal {
		kind, first.Subnetwork = "internal address", d.subnet.path()
	}
	want := *first
	want.Labels = d.labels() // the API's description says that only setLabels sets them
	return computeResource(bp.project, kind, want.Name, &want, calls[compute.Address]{
		get: addresses.Get(d.Project, d.Region, want.Name).Context(ctx),
		insert: func(id string) changer {
			return addresses.Insert(d.Project, d.Region, first).RequestId(id).Context(ctx)
		},
		delete: func(id string) changer {
			return addresses.Delete(d.Project, d.Region, want.Name).RequestId(id).Context(ctx)
		},
		patch: func(id string, have *compute.Address) changer {
			return addresses.SetLabels(d.Project, d.Region, want.Name, &compute.RegionSetLabelsRequest{
				Labels: d.labels(), LabelFingerprint: have.LabelFingerprint}).RequestId(id).Context(ctx)
		},
		state: func(a *compute.Address) string { return a.Address },
	})
}

// healthCheck notices within 13 s that a control node fails its check. A node that leaves
// accepts requests for 20 s after that.
func (bp *blueprint) healthCheck(ctx context.Context) *resource {
	d, checks := bp.d, bp.project.Compute.RegionHealthChecks
	want := &compute.HealthCheck{Name: d.Prefix(), Description: d.mark(), Type: "HTTP",
		CheckIntervalSec: 5, TimeoutSec: 3, HealthyThreshold: 2, UnhealthyThreshold: 2,
		HttpHealthCheck: &compute.HTTPHealthCheck{Port: healthPort, RequestPath: healthPath, PortSpecification: "USE_FIXED_PORT"}}
	return computeResource(bp.project, "health check", want.Name, want, calls[compute.HealthCheck]{
		get: checks.Get(d.Project, d.Region, want.Name).Context(ctx),
		insert: func(id string) changer {
			return checks.Insert(d.Project, d.Region, want).RequestId(id).Context(ctx)
		},
		delete: func(id string) changer {
			return checks.Delete(d.Project, d.Region, want.Name).RequestId(id).Context(ctx)
		},
		patch: func(id string, _ *compute.HealthCheck) changer {
			return checks.Patch(d.Project, d.Region, want.Name, want).RequestId(id).Context(ctx)
		},
	})
}

// instanceGroup is an unmanaged one, so that Google never chooses which instance is
// deleted.
func (bp *blueprint) instanceGroup(ctx context.Context, zone string) *resource {
	d, groups := bp.d, bp.project.Compute.InstanceGroups
	want := &compute.InstanceGroup{Name: d.named(zone), Description: d.mark(), Network: d.subnet.network}
	return computeResource(bp.project, "instance group", want.Name, want, calls[compute.InstanceGroup]{
		get: groups.Get(d.Project, zone, want.Name).Context(ctx),
		insert: func(id string) changer {
			return groups.Insert(d.Project, zone, want).RequestId(id).Context(ctx)
		},
		delete: func(id string) changer {
			return groups.Delete(d.Project, zone, want.Name).RequestId(id).Context(ctx)
		},
	})
}

func (bp *blueprint) backendService(ctx context.Context, backends []*compute.Backend) *resource {
	d, services := bp.d, bp.project.Compute.RegionBackendServices
	want := &compute.BackendService{Name: d.Prefix(), Description: d.mark(), Protocol: "TCP", LoadBalancingScheme: scheme(d),
		HealthChecks: []string{d.regional("healthChecks", d.Prefix())}, Backends: backends,
		ConnectionDraining: &compute.ConnectionDraining{DrainingTimeoutSec: drainSeconds}}
	if d.Access.Internal { // otherwise Google looks for the network of the first instance, and there is none yet
		want.Network = d.subnet.network
	}
	return computeResource(bp.project, "backend service", want.Name, want, calls[compute.BackendService]{
		get: services.Get(d.Project, d.Region, want.Name).Context(ctx),
		insert: func(id string) changer {
			return services.Insert(d.Project, d.Region, want).RequestId(id).Context(ctx)
		},
		delete: func(id string) changer {
			return services.Delete(d.Project, d.Region, want.Name).RequestId(id).Context(ctx)
		},
		patch: func(id string, have *compute.BackendService) changer {
			next := *want
			next.Fingerprint = have.Fingerprint
			return services.Patch(d.Project, d.Region, want.Name, &next).RequestId(id).Context(ctx)
		},
	})
}

func (bp *blueprint) forwardingRule(ctx context.Context) *resource {
	d, rules := bp.d, bp.project.Compute.ForwardingRules
	want := &compute.ForwardingRule{Name: d.Prefix(), Description: d.mark(),
		IPProtocol: "TCP", LoadBalancingScheme: scheme(d), Ports: publicPorts,
		BackendService: d.regional("backendServices", d.Prefix())}
	kind := "forwarding rule"
	if d.Access.Internal {
		// Google derives the network. To name it may take compute.networks.use, which a role on the subnet does not give.
		kind, want.Subnetwork = "internal forwarding rule", d.subnet.path()
		want.AllowGlobalAccess = true // for callers and VPN tunnels in other regions
	}
	first := *want
	first.IPAddress = d.regional("addresses", d.Prefix()) // the API returns the address itself
	want.Labels = d.labels()
	return computeResource(bp.project, kind, want.Name, want, calls[compute.ForwardingRule]{
		get: rules.Get(d.Project, d.Region, want.Name).Context(ctx),
		insert: func(id string) changer {
			return rules.Insert(d.Project, d.Region, &first).RequestId(id).Context(ctx)
		},
		delete: func(id string) changer {
			return rules.Delete(d.Project, d.Region, want.Name).RequestId(id).Context(ctx)
		},
		patch: func(id string, have *compute.ForwardingRule) changer {
			return rules.SetLabels(d.Project, d.Region, want.Name, &compute.RegionSetLabelsRequest{
				Labels: d.labels(), LabelFingerprint: have.LabelFingerprint}).RequestId(id).Context(ctx)
		},
		state: func(r *compute.ForwardingRule) string { return r.IPAddress },
	})
}
