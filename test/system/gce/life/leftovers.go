package life

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/api/cloudresourcemanager/v1"
)

// leftovers names all that has the cluster's name in its project. It reads Google's lists, and so does not depend on
// what ecsctl believes to have made.
func (c *Cluster) leftovers(ctx context.Context) ([]string, error) {
	s := &search{ctx: ctx, name: c.Name}
	compute, project, region := c.google.Compute, c.Project, c.Region
	list(s, "instance", compute.Instances.AggregatedList(project).Pages)
	list(s, "disk", compute.Disks.AggregatedList(project).Pages)
	list(s, "instance group", compute.InstanceGroups.AggregatedList(project).Pages)
	list(s, "instance template", compute.InstanceTemplates.List(project).Pages)
	list(s, "forwarding rule", compute.ForwardingRules.List(project, region).Pages)
	list(s, "backend service", compute.RegionBackendServices.List(project, region).Pages)
	list(s, "health check", compute.RegionHealthChecks.List(project, region).Pages)
	list(s, "address", compute.Addresses.List(project, region).Pages)
	list(s, "firewall rule", compute.Firewalls.List(project).Pages)
	list(s, "router", compute.Routers.List(project, region).Pages)
	list(s, "subnetwork", compute.Subnetworks.List(project, region).Pages)
	list(s, "network", compute.Networks.List(project).Pages)
	list(s, "bucket", c.google.Storage.Buckets.List(project).Pages)
	list(s, "service account", c.google.IAM.Projects.ServiceAccounts.List("projects/"+project).Pages)
	withConditions := &cloudresourcemanager.GetIamPolicyRequest{
		Options: &cloudresourcemanager.GetPolicyOptions{RequestedPolicyVersion: 3},
	}
	policy, err := c.google.Projects.Projects.GetIamPolicy(project, withConditions).Context(ctx).Do()
	s.add("role of", policy, err)
	return s.found, errors.Join(s.errs...)
}

// search collects the resources and the members of policies that have a cluster's name in theirs.
type search struct {
	ctx   context.Context
	name  string
	found []string
	errs  []error
}

// list searches all pages of a list. After an error it does nothing, because the next ones would have the same cause.
func list[Page any](s *search, kind string, pages func(context.Context, func(*Page) error) error) {
	if len(s.errs) > 0 {
		return
	}
	err := pages(s.ctx, func(page *Page) error {
		s.add(kind, page, nil)
		return nil
	})
	s.add(kind, nil, err)
}

// add searches a response as JSON, because each kind of resource has types of its own.
func (s *search) add(kind string, response any, err error) {
	var text []byte
	var value any
	if err == nil {
		text, err = json.Marshal(response)
	}
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	if err != nil {
		s.errs = append(s.errs, fmt.Errorf("look for any %s %s: %w", kind, s.name, err))
	}
	s.walk(kind, "", value)
}

func (s *search) walk(kind, field string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for field, inner := range value {
			s.walk(kind, field, inner)
		}
	case []any:
		for _, inner := range value {
			s.walk(kind, field, inner)
		}
	case string:
		ours := (field == "name" || field == "members") && strings.Contains(value, s.name)
		if line := kind + " " + value; ours && !slices.Contains(s.found, line) {
			s.found = append(s.found, line)
		}
	}
}
