package gce

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/api/compute/v1"
)

// volatile matches the fields that differ between two equal resources.
var volatile = regexp.MustCompile(`"(id|creationTimestamp|fingerprint|labelFingerprint)":"[^"]*",?`)

// networking returns the network, the balancer and the address of the cluster ecs, one resource on a line.
func (c *cloud) networking(d *Deployment) string {
	c.t.Helper()
	var lines strings.Builder
	add := func(resource any, err error) {
		c.t.Helper()
		c.must(err)
		text, err := json.Marshal(resource)
		c.must(err)
		lines.WriteString(strings.ReplaceAll(string(text), "https://www.googleapis.com/compute/v1/projects/demo-project/", "") + "\n")
	}
	api, project, region := c.manager(d).project.Compute, d.Project, d.Region
	add(api.Networks.Get(project, "ecs").Do())
	add(api.Subnetworks.Get(project, region, "ecs-"+region).Do())
	for _, name := range []string{"ecs-public", "ecs-health", "ecs-internal"} {
		add(api.Firewalls.Get(project, name).Do())
	}
	add(api.Routers.Get(project, region, "ecs").Do())
	add(api.Addresses.Get(project, region, "ecs").Do())
	add(api.RegionHealthChecks.Get(project, region, "ecs").Do())
	add(api.RegionBackendServices.Get(project, region, "ecs").Do())
	add(api.ForwardingRules.Get(project, region, "ecs").Do())
	return lines.String()
}

// The code of release 1.4.0 has made the resources in testdata/networking-1.4.0.txt.
func TestADeploymentOfAnEarlierReleaseKeepsItsNetworking(t *testing.T) {
	c, d := roomyCloud(t), deployment(t, `, "external_addresses": false, "egress_allow": ["10.20.0.0/24"]`)
	c.create(d)
	released, err := os.ReadFile("testdata/networking-1.4.0.txt")
	c.must(err)
	if got := c.networking(d); volatile.ReplaceAllString(got, "") != string(released) {
		t.Errorf("got\n%swant\n%s", got, released)
	}
	// Before allow_from, this was the only way to limit the callers.
	p := c.manager(d).project
	c.must(p.change(t.Context(), "limit the callers", func(string) (*compute.Operation, error) {
		return p.Compute.Firewalls.Patch(d.Project, "ecs-public",
			&compute.Firewall{Name: "ecs-public", SourceRanges: []string{"198.51.100.0/24"}}).Do()
	}))
	before := c.networking(d)
	c.must(c.manager(d).Upgrade(t.Context(), packages(t, "2.0"), newFleet(c.manager(d)), false))
	c.create(d)
	if after := c.networking(d); after != before {
		t.Errorf("upgrade and create have changed\n%sto\n%s", before, after)
	}
}
