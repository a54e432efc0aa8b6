package gce

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"slices"

	"google.golang.org/api/compute/v1"
)

func (s *Server) prepareNetwork(_ *call, r *record) *apiError {
	// A network without autoCreateSubnetworks would be a legacy one, which can no longer be
	// made: https://cloud.google.com/vpc/docs/legacy. False must be sent explicitly.
	auto, has := r.body["autoCreateSubnetworks"].(bool)
	if !has {
		return invalidf("resource.autoCreateSubnetworks", "", "Legacy networks can no longer be created: set autoCreateSubnetworks to true or false")
	}
	if auto {
		return failf(http.StatusNotImplemented, "notImplemented", "The fake does not implement networks with autoCreateSubnetworks")
	}
	return nil
}

func (s *Server) prepareSubnetwork(c *call, r *record) *apiError {
	if fault := require(r.body, "network", "ipCidrRange"); fault != nil {
		return fault
	}
	text, _ := r.body["ipCidrRange"].(string)
	prefix, err := netip.ParsePrefix(text)
	if err != nil || prefix.Masked() != prefix || prefix.Bits() > 29 {
		return invalidf("resource.ipCidrRange", text, "Must be a CIDR address range.")
	}
	for path, other := range s.resources {
		_, kind, _ := cutPlace(path)
		if path == r.path || kind != "subnetworks" || other.body["network"] != r.body["network"] {
			continue
		}
		if taken := netip.MustParsePrefix(other.body["ipCidrRange"].(string)); taken.Overlaps(prefix) {
			return invalidf("resource.ipCidrRange", text, "Invalid IPCidrRange: %s conflicts with existing subnetwork '%s' in region '%s'.", prefix, name(path), c.vars["region"])
		}
	}
	network := s.resources[s.reference(fmt.Sprint(r.body["network"]))]
	if others, _ := network.body["subnetworks"].([]any); !slices.Contains(others, any(link(r.path))) {
		network.body["subnetworks"] = append(others, link(r.path))
	}
	r.body["gatewayAddress"] = prefix.Addr().Next().String()
	return nil
}

// forgetSubnetwork takes a deleted subnetwork from its network's list.
func (s *Server) forgetSubnetwork(r *record) {
	network := s.resources[s.reference(fmt.Sprint(r.body["network"]))]
	others, _ := network.body["subnetworks"].([]any)
	network.body["subnetworks"] = slices.DeleteFunc(others, func(url any) bool { return url == link(r.path) })
}

func (s *Server) prepareAddress(c *call, r *record) *apiError {
	if r.body["addressType"] == "INTERNAL" {
		return s.prepareInternalAddress(c, r)
	}
	if r.body["subnetwork"] != nil {
		return invalidf("resource.subnetwork", fmt.Sprint(r.body["subnetwork"]), "Only an internal address has a subnetwork.")
	}
	if fault := s.checkQuota(c.vars["region"], "STATIC_ADDRESSES", 1); fault != nil {
		return fault
	}
	address := s.freeExternal()
	if address == "" {
		return failf(http.StatusForbidden, "quotaExceeded", "The fake has no more external addresses: see Config.ExternalAddresses")
	}
	setDefaults(r.body, map[string]any{"addressType": "EXTERNAL", "networkTier": "PREMIUM"})
	r.body["address"] = address
	r.body["status"] = "RESERVED"
	return nil
}

// prepareRouter checks the rules that the discovery document has for Cloud NAT.
func (s *Server) prepareRouter(_ *call, r *record) *apiError {
	for _, nat := range objects(r.body["nats"]) {
		if fault := require(nat, "name", "natIpAllocateOption", "sourceSubnetworkIpRangesToNat"); fault != nil {
			return fault
		}
		if nat["enableDynamicPortAllocation"] == true && nat["enableEndpointIndependentMapping"] == true {
			return invalidf("resource.nats", "", "Dynamic port allocation can't be used with endpoint-independent mapping.")
		}
	}
	return require(r.body, "network")
}

func (s *Server) prepareHealthCheck(_ *call, r *record) *apiError {
	kind, _ := r.body["type"].(string)
	if kind != "HTTP" {
		return failf(http.StatusNotImplemented, "notImplemented", "The fake does not implement health checks of the type %q", kind)
	}
	// The defaults are those of the discovery document.
	setDefaults(r.body, map[string]any{"checkIntervalSec": 5, "timeoutSec": 5, "healthyThreshold": 2, "unhealthyThreshold": 2, "httpHealthCheck": map[string]any{}})
	setDefaults(r.body["httpHealthCheck"].(map[string]any), map[string]any{"port": 80, "requestPath": "/", "proxyHeader": "NONE"})
	if number(r.body["timeoutSec"]) > number(r.body["checkIntervalSec"]) {
		return invalidf("resource.timeoutSec", fmt.Sprint(r.body["timeoutSec"]), "Must be at most checkIntervalSec.")
	}
	return nil
}

// prepareForwardingRule gives the rule its address and marks a static one as used.
func (s *Server) prepareForwardingRule(c *call, r *record) *apiError {
	if fault := require(r.body, "backendService"); fault != nil {
		return fault
	}
	ports, _ := r.body["ports"].([]any)
	if len(ports) == 0 && r.body["allPorts"] != true && r.body["portRange"] == nil {
		return invalidf("resource.ports", "", "One of ports, portRange and allPorts must be specified.")
	}
	if len(ports) > 5 {
		return invalidf("resource.ports", "", "At most 5 ports can be specified.")
	}
	service := s.resources[s.reference(r.body["backendService"].(string))]
	setDefaults(r.body, map[string]any{"loadBalancingScheme": "EXTERNAL", "IPProtocol": "TCP", "networkTier": "PREMIUM"})
	if service.body["loadBalancingScheme"] != r.body["loadBalancingScheme"] {
		return invalidf("resource.loadBalancingScheme", shown(r.body["loadBalancingScheme"]), "The scheme of the backend service is %v.", service.body["loadBalancingScheme"])
	}
	subnet, fault := s.placeRule(c, r, service)
	if fault != nil {
		return fault
	}
	text, _ := r.body["IPAddress"].(string)
	if text == "" {
		r.body["IPAddress"] = s.freeExternal()
		if subnet != nil {
			r.body["IPAddress"] = s.drawInternal(c, subnet)
		}
		return nil
	}
	static := s.resources[s.reference(text)]
	if static == nil {
		static = s.reserved(text)
	}
	if static == nil {
		return invalidf("resource.IPAddress", text, "The specified address is not reserved in the region.")
	}
	if static.body["subnetwork"] != r.body["subnetwork"] {
		return invalidf("resource.IPAddress", text,
			"An internal rule needs an address of its subnetwork, and an external rule an external one.")
	}
	if users, _ := static.body["users"].([]any); len(users) > 0 && users[0] != link(r.path) {
		return invalidf("resource.IPAddress", text, "Specified IP address is in-use and would result in a conflict.")
	}
	r.body["IPAddress"] = static.body["address"]
	static.body["users"] = []any{link(r.path)}
	static.body["status"] = "IN_USE"
	return nil
}

// reserved returns the resource of a static address.
func (s *Server) reserved(address string) *record {
	for path, r := range s.resources {
		if _, kind, _ := cutPlace(path); kind == "addresses" && r.body["address"] == address {
			return r
		}
	}
	return nil
}

// forgetRule releases the static address of a deleted forwarding rule.
func (s *Server) forgetRule(r *record) {
	if static := s.reserved(r.body["IPAddress"].(string)); static != nil {
		delete(static.body, "users")
		static.body["status"] = "RESERVED"
	}
}

// removeBalancer removes the load balancer of a forwarding rule.
func (s *Server) removeBalancer(ctx context.Context, r *record) error {
	s.mu.Lock()
	rule := typed[compute.ForwardingRule](r.body)
	s.mu.Unlock()
	s.balance.Lock()
	defer s.balance.Unlock()
	delete(s.balancers, r.path)
	return s.machines.RemoveBalancer(ctx, rule)
}

// taken are all addresses that resources have.
func (s *Server) taken() []string {
	var all []string
	for path, r := range s.resources {
		switch _, kind, _ := cutPlace(path); kind {
		case "addresses":
			all = append(all, r.body["address"].(string))
		case "forwardingRules":
			all = append(all, r.body["IPAddress"].(string))
		case "instances":
			for _, network := range interfaces(r.body) {
				all = append(all, fmt.Sprint(network["networkIP"]))
				for _, access := range objects(network["accessConfigs"]) {
					all = append(all, fmt.Sprint(access["natIP"]))
				}
			}
		}
	}
	return all
}

// freeExternal returns an external address that nothing has, or "".
func (s *Server) freeExternal() string {
	pool := s.config.ExternalAddresses
	if len(pool) == 0 {
		// 203.0.113.0/24 is for documentation (RFC 5737): nothing can be reached there.
		for i := range 254 {
			pool = append(pool, fmt.Sprintf("203.0.113.%d", i+1))
		}
	}
	taken := s.taken()
	for _, address := range pool {
		if !slices.Contains(taken, address) {
			return address
		}
	}
	return ""
}

// freeInternal returns an address of a subnetwork that nothing has, or "". Google keeps the
// first two and the last two: https://cloud.google.com/vpc/docs/subnets#unusable-ip-addresses-in-every-subnet
// Instances get the lowest and load balancers the highest, because real machines choose their own.
func (s *Server) freeInternal(subnetwork *record, highest bool) string {
	prefix := netip.MustParsePrefix(subnetwork.body["ipCidrRange"].(string))
	first, last := prefix.Addr().Next().Next(), lastAddress(prefix).Prev().Prev()
	step := netip.Addr.Next
	if highest {
		first, last, step = last, first, netip.Addr.Prev
	}
	taken := s.taken()
	for address := first; address != step(last); address = step(address) {
		if !slices.Contains(taken, address.String()) {
			return address.String()
		}
	}
	return ""
}

func lastAddress(prefix netip.Prefix) netip.Addr {
	bytes := prefix.Addr().As4()
	binary.BigEndian.PutUint32(bytes[:], binary.BigEndian.Uint32(bytes[:])|math.MaxUint32>>prefix.Bits())
	return netip.AddrFrom4(bytes)
}
