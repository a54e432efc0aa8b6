package gce

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"google.golang.org/api/compute/v1"
)

func (s *Server) prepareBackendService(_ *call, r *record) *apiError {
	setDefaults(r.body, map[string]any{"loadBalancingScheme": "EXTERNAL", "protocol": "TCP", "sessionAffinity": "NONE"})
	scheme := r.body["loadBalancingScheme"]
	if scheme != "EXTERNAL" && scheme != "INTERNAL" || r.body["protocol"] != "TCP" {
		return failf(http.StatusNotImplemented, "notImplemented",
			"The fake implements only backend services with the scheme EXTERNAL or INTERNAL and the protocol TCP")
	}
	if old := s.resources[r.path]; old != nil && old.body["loadBalancingScheme"] != scheme {
		return invalidf("resource.loadBalancingScheme", fmt.Sprint(scheme), "The load balancing scheme cannot be changed.")
	}
	if checks, _ := r.body["healthChecks"].([]any); len(checks) != 1 {
		return invalidf("resource.healthChecks", "", "A regional backend service must have one health check.")
	}
	for i, backend := range objects(r.body["backends"]) {
		// Seen from the real API: without it, the mode is UTILIZATION, and that is refused.
		if mode := backend["balancingMode"]; mode != "CONNECTION" {
			if mode == nil {
				mode = "UTILIZATION"
			}
			return invalidf(fmt.Sprintf("resource.backends[%d].balancingMode", i), fmt.Sprint(mode), "Balancing mode must be CONNECTION for an %s backend service.", scheme)
		}
	}
	return s.checkServiceNetwork(r)
}

// balancer returns a forwarding rule with all that it refers to. All of that exists, because
// it can't be deleted while it is in use.
func (s *Server) balancer(rule *record) *Balancer {
	at := func(url string) *record { return s.resources[s.reference(url)] }
	b := &Balancer{Rule: typed[compute.ForwardingRule](rule.body)}
	b.Service = typed[compute.BackendService](at(b.Rule.BackendService).body)
	b.Check = typed[compute.HealthCheck](at(b.Service.HealthChecks[0]).body)
	for _, backend := range b.Service.Backends {
		for _, path := range at(backend.Group).members {
			if instance := s.resources[path]; instance.body["status"] == "RUNNING" {
				b.Instances = append(b.Instances, typed[compute.Instance](instance.body))
			}
		}
	}
	return b
}

// rebalance tells the machines about the load balancers that have changed.
func (s *Server) rebalance(ctx context.Context) error {
	s.balance.Lock()
	defer s.balance.Unlock()
	s.mu.Lock()
	changed := make(map[string]*Balancer)
	for path, r := range s.resources {
		if _, kind, _ := cutPlace(path); kind == "forwardingRules" && !r.changing {
			changed[path] = s.balancer(r)
		}
	}
	s.mu.Unlock()
	for path, b := range changed {
		text, err := json.Marshal(b)
		if err != nil {
			return fmt.Errorf("describe %s: %w", path, err)
		}
		if s.balancers[path] == string(text) {
			continue
		}
		if err := s.machines.Balance(ctx, b); err != nil {
			return fmt.Errorf("balance %s: %w", path, err)
		}
		s.balancers[path] = string(text)
	}
	return nil
}

// getHealth serves the health of the instances of one backend.
func (s *Server) getHealth(c *call, service *record) (any, *apiError) {
	url, _ := c.body["group"].(string)
	group := s.resources[s.reference(url)]
	if group == nil || !slices.ContainsFunc(objects(service.body["backends"]), func(b map[string]any) bool { return b["group"] == link(group.path) }) {
		return nil, invalidf("resource.group", url, "The group is not a backend of the backend service.")
	}
	var rule *record
	for path, r := range s.resources {
		if _, kind, _ := cutPlace(path); kind == "forwardingRules" && r.body["backendService"] == link(service.path) {
			rule = r
		}
	}
	result := map[string]any{"kind": "compute#backendServiceGroupHealth"}
	if rule == nil {
		return result, nil
	}
	b := s.balancer(rule)
	members := slices.Clone(group.members)
	s.mu.Unlock()
	defer s.mu.Lock()
	var status []any
	for _, instance := range b.Instances {
		if !slices.Contains(members, s.reference(instance.SelfLink)) {
			continue
		}
		state := "UNHEALTHY"
		if s.machines.Healthy(c.Context(), b, instance) {
			state = "HEALTHY"
		}
		status = append(status, map[string]any{
			"instance": instance.SelfLink, "ipAddress": instance.NetworkInterfaces[0].NetworkIP, "port": 80,
			"healthState": state, "forwardingRule": b.Rule.SelfLink, "forwardingRuleIp": b.Rule.IPAddress,
		})
	}
	if status != nil {
		result["healthStatus"] = status
	}
	return result, nil
}
