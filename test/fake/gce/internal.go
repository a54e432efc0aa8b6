package gce

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
)

// subnetIn returns the subnet that a field names, which must be in a region.
func (s *Server) subnetIn(region, field string, url any) (*record, *apiError) {
	subnet := s.resources[s.reference(fmt.Sprint(url))]
	if subnet == nil {
		return nil, invalidf(field, "", "A subnetwork must be specified if the network is in custom subnet mode.")
	}
	if place, _, _ := cutPlace(subnet.path); name(place) != region {
		return nil, invalidf(field, link(subnet.path), "The subnetwork must be in the region %s.", region)
	}
	return subnet, nil
}

// drawInternal returns a free address of a subnet. If there is none, the request's operation fails.
// The code is the one that Karpenter's provider for Google Cloud expects, and the message is from users' logs.
func (s *Server) drawInternal(c *call, subnet *record) string {
	address := s.freeInternal(subnet, c.method.ID != "compute.instances.insert")
	if address == "" {
		c.refused = failf(http.StatusBadRequest, "IP_SPACE_EXHAUSTED", "IP space of '%s' is exhausted.", subnet.path)
	}
	return address
}

// prepareInternalAddress reserves an address of a subnet.
func (s *Server) prepareInternalAddress(c *call, r *record) *apiError {
	setDefaults(r.body, map[string]any{"purpose": "GCE_ENDPOINT", "networkTier": "PREMIUM"})
	if r.body["network"] != nil {
		return invalidf("resource.network", fmt.Sprint(r.body["network"]), "Only an address for VPC_PEERING has a network.")
	}
	subnet, fault := s.subnetIn(c.vars["region"], "resource.subnetwork", r.body["subnetwork"])
	if fault != nil {
		return fault
	}
	if fault := s.checkQuota(c.vars["region"], "INTERNAL_ADDRESSES", 1); fault != nil {
		return fault
	}
	r.body["status"] = "RESERVED"
	text, _ := r.body["address"].(string)
	if text == "" {
		r.body["address"] = s.drawInternal(c, subnet)
		return nil
	}
	address, _ := netip.ParseAddr(text)
	if !netip.MustParsePrefix(subnet.body["ipCidrRange"].(string)).Contains(address) || slices.Contains(s.taken(), text) {
		return invalidf("resource.address", text, "The address must be a free one of the subnetwork's range.")
	}
	return nil
}

// checkServiceNetwork checks that a backend service and its groups are in one network:
// https://cloud.google.com/load-balancing/docs/internal#backend-service-network-spec
func (s *Server) checkServiceNetwork(r *record) *apiError {
	network := r.body["network"]
	if r.body["loadBalancingScheme"] != "INTERNAL" && network != nil {
		return invalidf("resource.network", fmt.Sprint(network), "Only a backend service with the scheme INTERNAL has a network.")
	}
	for _, other := range s.networksOf(r) {
		if network != nil && other != network {
			return invalidf("resource.backends", fmt.Sprint(other), "All backends must be in the network %v.", network)
		}
		network = other
	}
	return nil
}

// networksOf returns the networks that a backend service and its groups name.
func (s *Server) networksOf(service *record) []any {
	all := []any{service.body["network"]}
	for _, backend := range objects(service.body["backends"]) {
		if group := s.resources[s.reference(fmt.Sprint(backend["group"]))]; group != nil {
			all = append(all, group.body["network"])
		}
	}
	return slices.DeleteFunc(all, func(network any) bool { return network == nil })
}

// placeRule checks the network of a forwarding rule, and returns its subnet, or nil for an external
// rule: https://cloud.google.com/load-balancing/docs/internal#forwarding_rule
func (s *Server) placeRule(c *call, r, service *record) (*record, *apiError) {
	if r.body["loadBalancingScheme"] != "INTERNAL" {
		if r.body["network"] != nil || r.body["subnetwork"] != nil || r.body["allowGlobalAccess"] == true {
			return nil, invalidf("resource.loadBalancingScheme", "EXTERNAL", "Only internal rules have a network or global access.")
		}
		return nil, nil
	}
	if r.body["portRange"] != nil {
		return nil, invalidf("resource.portRange", fmt.Sprint(r.body["portRange"]), "An internal rule needs ports or allPorts.")
	}
	subnet, fault := s.subnetIn(c.vars["region"], "resource.subnetwork", r.body["subnetwork"])
	if fault != nil {
		return nil, fault
	}
	setDefaults(r.body, map[string]any{"network": subnet.body["network"]})
	for _, network := range append(s.networksOf(service), r.body["network"]) {
		if network != subnet.body["network"] {
			return nil, invalidf("resource.network", fmt.Sprint(network),
				"The rule, its subnetwork and its backends must be in one network.")
		}
	}
	return subnet, nil
}
