package gce

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/api/compute/v1"
)

// Filter is an optional interface of Machines that enforce the ingress firewall rules.
type Filter interface {
	// Filter gets the rules of each running instance, by its name, after every operation. The first
	// rule that matches a connection decides, and without one the connection is refused. Calls never overlap.
	Filter(ctx context.Context, rules map[string][]Ingress)
}

// Ingress is a firewall rule that applies to an instance.
type Ingress struct {
	Deny      bool
	Protocols []*compute.FirewallAllowed
	Ranges    []string
	// Peers are the addresses of the instances that have one of the rule's source tags or accounts.
	Peers []string
}

// refilter tells the machines their firewall rules, if they enforce them.
func (s *Server) refilter(ctx context.Context) {
	filter, is := s.machines.(Filter)
	if !is {
		return
	}
	s.filtering.Lock()
	defer s.filtering.Unlock()
	// A new instance does not have its real address yet.
	instances := slices.DeleteFunc(s.Instances(), func(i *compute.Instance) bool { return i.Status == "PROVISIONING" })
	rules := map[string][]Ingress{}
	s.mu.Lock()
	for _, instance := range instances {
		if instance.Status == "RUNNING" {
			rules[instance.Name] = ingress(s.rulesFor(instance), instances)
		}
	}
	s.mu.Unlock()
	filter.Filter(ctx, rules)
}

// ingress returns the ingress rules in the order that the discovery document has for Firewall.priority.
func ingress(rules []*compute.Firewall, instances []*compute.Instance) (all []Ingress) {
	slices.SortStableFunc(rules, func(a, b *compute.Firewall) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(len(b.Denied), len(a.Denied)))
	})
	for _, rule := range rules {
		if rule.Direction != "INGRESS" {
			continue
		}
		one := Ingress{Deny: rule.Denied != nil, Protocols: rule.Allowed, Ranges: rule.SourceRanges}
		for _, denied := range rule.Denied {
			one.Protocols = append(one.Protocols, (*compute.FirewallAllowed)(denied))
		}
		for _, peer := range instances {
			if nic := peer.NetworkInterfaces[0]; nic.Network == rule.Network && hasAny(peer, rule.SourceTags, rule.SourceServiceAccounts) {
				one.Peers = append(one.Peers, nic.NetworkIP)
			}
		}
		all = append(all, one)
	}
	return all
}
