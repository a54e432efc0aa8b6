package gce

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/api/compute/v1"
)

// checkUnmoved returns an error if the cluster exists in another subnet, or with another kind of address, than
// deployment.json now asks for. Google can change neither, and machines in two networks would not find each other.
func (bp *blueprint) checkUnmoved(ctx context.Context) error {
	d := bp.d
	templates, err := bp.templates(ctx)
	if err != nil {
		return err
	}
	for _, t := range templates {
		if has := subnetOf(t); has != d.subnet.path() {
			return cannotMove(d, "subnetwork", fmt.Sprintf("the cluster is in the subnet %s, and not in %s", has, d.subnet.path()))
		}
	}
	var address *compute.Address
	err = bp.project.request(ctx, "look for address "+d.Prefix(), func() (err error) {
		address, err = bp.project.Compute.Addresses.Get(d.Project, d.Region, d.Prefix()).Context(ctx).Do()
		return err
	})
	switch {
	case missing(err):
		return nil
	case err != nil || address.Description != d.mark():
		return err
	case address.Subnetwork != "" && partialURL(address.Subnetwork) != d.subnet.path():
		return fmt.Errorf("subnetwork cannot be changed in place: the unfinished cluster has its address in %s. "+
			"Undo the change, or run `ecsctl dep remove %s` first, with --keep-data if it has backups",
			partialURL(address.Subnetwork), d.Path)
	case address.AddressType == scheme(d):
		return nil
	case d.Access.Internal:
		return cannotMove(d, "internal", "the cluster has the public address "+address.Address)
	}
	return cannotMove(d, "internal", "the cluster has the private address "+address.Address)
}

// subnetOf returns the path of the subnet that a template puts machines in.
func subnetOf(t *compute.InstanceTemplate) string {
	return partialURL(t.Properties.NetworkInterfaces[0].Subnetwork)
}

func cannotMove(d *Deployment, key, state string) error {
	return fmt.Errorf("%s cannot be changed in place: %s. Undo the change in %s, or move the cluster, "+
		"which stops its tasks and changes its address:\n"+
		"    ecsctl cluster backup now\n"+
		"    ecsctl dep remove --keep-data %[3]s\n"+
		"    ecsctl dep restore %[3]s\n"+
		"To move without an interruption, create a second cluster with another name", key, state, d.Path)
}

// checkNetwork checks the subnet, and says what it and the cluster's address demand of the operator.
func (pf *preflight) checkNetwork(ctx context.Context) error {
	d := pf.d
	// Whoever is told how to move must learn of a bad new subnet before removing the cluster.
	if err := errors.Join(pf.blueprint.checkUnmoved(ctx), pf.catalog.checkSubnet(ctx)); err != nil {
		return err
	}
	if where := d.Access.condition(); where != "" {
		pf.project.say("`ecsctl dep` calls the cluster, so like every caller this machine must be %s", where)
	}
	if d.subnet.given && !d.ExternalAddresses {
		needs := "Debian's packages and image registries"
		if !d.subnet.reachesGoogle {
			needs = "Google's APIs, " + needs
		}
		pf.project.say("the machines have no public addresses, so they reach %s only through the network's own NAT or gateway", needs)
	}
	return nil
}

// inspectNetwork returns the state of a given subnet and of its firewall. It prints the details of what is wrong.
func (m *Manager) inspectNetwork(ctx context.Context, instances []*Instance) []Status {
	err := errors.Join(m.blueprint.checkUnmoved(ctx), m.catalog.checkSubnet(ctx))
	if err == nil {
		err = m.checkFirewall(ctx, instances)
	}
	state := m.d.subnet.prefix.String()
	if err != nil {
		m.project.say("warning: %v", err)
		state = "see the warning"
	}
	if !m.d.subnet.given {
		return nil
	}
	return []Status{{Kind: "given subnetwork", Name: m.d.subnet.project + "/" + m.d.subnet.name, State: state}}
}
