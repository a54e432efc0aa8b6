package gce

import (
	"context"
	"slices"
)

// blueprint describes the resources that a cluster needs, apart from its instances.
type blueprint struct {
	project *project
	store   *objectStore
	d       *Deployment
	// occupied are the zones of the control instances that exist. The load balancer must keep
	// them, also if the deployment has other zones now, until those instances are replaced.
	occupied []string
}

// keepZonesOf sets occupied.
func (bp *blueprint) keepZonesOf(all []*Instance) {
	bp.occupied = nil
	for _, i := range ofRole(all, roleControl) {
		bp.occupied = append(bp.occupied, i.Zone)
	}
}

// foundation returns the resources that the instance templates need, in the order of
// their creation.
func (bp *blueprint) foundation(ctx context.Context) []*resource {
	return slices.Concat(bp.accounts(ctx), bp.readers(bp.d.repositories), bp.buckets(ctx), bp.results(ctx),
		bp.network(ctx), bp.firewalls(ctx), bp.nat(ctx), bp.balancer(ctx))
}

// adjustable returns the part of the foundation that an upgrade may have to make or change: the
// limited roles and the bucket for results, which clusters of earlier releases lack, and what depends on the zones, on
// the repositories, on allow_from and on whether machines have external addresses.
func (bp *blueprint) adjustable(ctx context.Context) []*resource {
	var firewalls []*resource
	if bp.d.Access.allowed != nil {
		firewalls = bp.firewalls(ctx)
	}
	return slices.Concat([]*resource{bp.permissions(ctx)}, bp.readers(bp.d.repositories), bp.results(ctx), firewalls,
		bp.nat(ctx), bp.balancer(ctx))
}

// all returns the foundation, followed by the instance templates that exist and the
// permissions that only those still need.
func (bp *blueprint) all(ctx context.Context) ([]*resource, error) {
	templates, err := bp.templates(ctx)
	if err != nil {
		return nil, err
	}
	all := bp.foundation(ctx)
	for _, t := range templates {
		all = append(all, bp.templateResource(ctx, t))
	}
	return append(all, bp.formerReaders(templates)...), nil
}
