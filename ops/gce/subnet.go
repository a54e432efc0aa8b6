package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/internal/lazy"
)

// subnetRange is that of a cluster's own network. It has addresses for 4,091 machines. Docker's networks are elsewhere.
const subnetRange = "10.240.0.0/20"

// attributeSubnet has the path of a subnet that ECS has not created. The Scaler reads it.
const attributeSubnet = "ecs-subnetwork"

// subnet is where the machines of a cluster have their addresses.
type subnet struct {
	project, region, name string

	given  bool // deployment.json names it, so ECS neither creates nor changes it
	shared bool // it is in another project's Shared VPC, where ECS changes nothing at all
	// For a given subnet, catalog.checkSubnet sets the other fields.
	network       string       // a partial URL
	prefix        netip.Prefix // the primary range
	reachesGoogle bool         // it has Private Google Access
}

// path returns the partial URL by which other resources refer to the subnet.
func (s subnet) path() string {
	return fmt.Sprintf("projects/%s/regions/%s/subnetworks/%s", s.project, s.region, s.name)
}

// subnetPath matches a subnet's name, its path with or without the project, and its URL.
var subnetPath = lazy.Regexp(`^(?:(?:(?:\S*/)?projects/([^/]+)/)?regions/([^/]+)/subnetworks/)?([^/]+)$`)

// completeSubnet derives the cluster's subnet from the key subnetwork.
func (d *Deployment) completeSubnet() error {
	d.subnet = subnet{project: d.Project, region: d.Region, name: d.named(d.Region),
		network: d.global("networks", d.Prefix()), prefix: netip.MustParsePrefix(subnetRange)}
	if d.Subnetwork == "" {
		return nil
	}
	own := d.subnet.path()
	parts := subnetPath().FindStringSubmatch(d.Subnetwork)
	if parts == nil || !namePattern().MatchString(parts[3]) || parts[1] != "" && !projectPattern().MatchString(parts[1]) {
		return fmt.Errorf("subnetwork %q: want the name of a subnet, or projects/PROJECT_ID/regions/%s/subnetworks/NAME "+
			"for one in a Shared VPC", d.Subnetwork, d.Region)
	}
	d.subnet = subnet{project: cmp.Or(parts[1], d.Project), region: cmp.Or(parts[2], d.Region), name: parts[3], given: true}
	d.subnet.shared = d.subnet.project != d.Project
	if d.subnet.region != d.Region {
		return fmt.Errorf("subnetwork is in the region %q, but region is %q: they must be the same", d.subnet.region, d.Region)
	}
	if d.subnet.path() == own {
		return fmt.Errorf("subnetwork %s has the name of the subnet that ECS creates for this cluster: "+
			"leave the key out, or give the cluster another name", d.subnet.name)
	}
	return nil
}

// readSubnet returns Google's description of the cluster's subnet.
func (p *project) readSubnet(ctx context.Context) (have *compute.Subnetwork, err error) {
	s := p.d.subnet
	err = p.request(ctx, "read the subnet "+s.name, func() (err error) {
		have, err = p.Compute.Subnetworks.Get(s.project, s.region, s.name).Context(ctx).Do()
		return err
	})
	return have, err
}

// checkSubnet returns why machines cannot use a given subnet. If it can read the subnet, it sets its network and range.
func (c *catalog) checkSubnet(ctx context.Context) error {
	s := &c.d.subnet
	if !s.given {
		return nil
	}
	unattached := c.checkAttachment(ctx)
	have, err := c.project.readSubnet(ctx)
	if missing(err) {
		err = fmt.Errorf("there is no subnet %s. Correct subnetwork in %s; "+
			"`gcloud compute networks subnets list-usable --project %s` shows them",
			s.path(), c.d.Path, s.project)
	}
	if err != nil {
		return errors.Join(unattached, err)
	}
	// Subnets with other purposes are reserved for Google's proxies and gateways.
	ordinary := have.Purpose == "" || have.Purpose == "PRIVATE" || have.Purpose == "PRIVATE_RFC_1918"
	if s.prefix, err = netip.ParsePrefix(have.IpCidrRange); err != nil || !ordinary {
		return fmt.Errorf("the subnet %s has no IPv4 addresses for machines (its purpose is %s, "+
			"and its stack type %s). Name another subnetwork in %s",
			s.name, have.Purpose, have.StackType, c.d.Path)
	}
	s.network, s.reachesGoogle = partialURL(have.Network), have.PrivateIpGoogleAccess
	return errors.Join(unattached, c.d.checkEgress())
}

// checkAttachment returns an error if the cluster's project is not a service project of a shared subnet's project.
func (c *catalog) checkAttachment(ctx context.Context) error {
	if !c.d.subnet.shared {
		return nil
	}
	var host *compute.Project
	err := c.project.request(ctx, "look for the Shared VPC of project "+c.d.Project, func() (err error) {
		host, err = c.project.Compute.Projects.GetXpnHost(c.d.Project).Context(ctx).Do()
		return err
	})
	if err != nil || host.Name == c.d.subnet.project {
		return err
	}
	if host.Name != "" {
		return fmt.Errorf("the project %s uses the Shared VPC of %s, and a project can use only one. "+
			"Correct subnetwork in %s", c.d.Project, host.Name, c.d.Path)
	}
	return fmt.Errorf("the project %s is not attached to the Shared VPC of %s. %s", c.d.Project, c.d.subnet.project,
		askOwner(fmt.Sprintf("gcloud compute shared-vpc associated-projects add %s --host-project %s", c.d.Project, c.d.subnet.project)))
}

// partialURL returns the part of a resource's URL that begins with its project.
func partialURL(url string) string { return url[max(0, strings.Index(url, "projects/")):] }
