package gce

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"
)

// maxRuleAccounts is how many source accounts, and how many target accounts, a rule can have:
// https://cloud.google.com/firewall/docs/quotas ("Per firewall rule")
const maxRuleAccounts = 10

// prepareFirewall checks what the discovery document says about the fields of Firewall.
func (s *Server) prepareFirewall(_ *call, r *record) *apiError {
	if fault := require(r.body, "network"); fault != nil {
		return fault
	}
	if old := s.resources[r.path]; old != nil && old.body["network"] != r.body["network"] {
		return invalidf("resource.network", fmt.Sprint(r.body["network"]), "The network of a rule cannot be changed.")
	}
	setDefaults(r.body, map[string]any{"direction": "INGRESS", "priority": 1000, "disabled": false})
	// The API never returns an empty list.
	maps.DeleteFunc(r.body, func(_ string, value any) bool {
		list, is := value.([]any)
		return is && len(list) == 0
	})
	rule := typed[compute.Firewall](r.body)
	tags, accounts := len(rule.SourceTags)+len(rule.TargetTags), len(rule.SourceServiceAccounts)+len(rule.TargetServiceAccounts)
	sources := len(rule.SourceTags) + len(rule.SourceServiceAccounts)
	switch {
	case (rule.Allowed == nil) == (rule.Denied == nil):
		return invalidf("resource.allowed", "", "Exactly one of allowed or denied must be specified.")
	case rule.Priority < 0 || rule.Priority > 65535:
		return invalidf("resource.priority", fmt.Sprint(rule.Priority), "Must be between 0 and 65535.")
	case tags > 0 && accounts > 0:
		return invalidf("resource.targetServiceAccounts", "", "Service accounts cannot be used at the same time as tags.")
	case max(len(rule.SourceServiceAccounts), len(rule.TargetServiceAccounts)) > maxRuleAccounts:
		return invalidf("resource.targetServiceAccounts", "", "At most %d service accounts can be specified.", maxRuleAccounts)
	case rule.Direction == "EGRESS" && sources > 0:
		return invalidf("resource.direction", rule.Direction, "An egress rule cannot have source tags or accounts.")
	case rule.Direction == "INGRESS" && sources == 0 && rule.SourceRanges == nil:
		// A rule without a source admits everybody: https://cloud.google.com/firewall/docs/firewalls ("Sources for ingress rules")
		r.body["sourceRanges"] = []any{"0.0.0.0/0"}
	}
	if fault := checkRanges(rule.SourceRanges); fault != nil {
		return fault
	}
	for _, entry := range slices.Concat(objects(r.body["allowed"]), objects(r.body["denied"])) {
		if fault := checkPorts(typed[compute.FirewallAllowed](entry)); fault != nil {
			return fault
		}
	}
	return nil
}

// checkRanges refuses what is no address or range, and a mix of IPv4 and IPv6:
// https://cloud.google.com/firewall/docs/firewalls#specifications
func checkRanges(ranges []string) *apiError {
	for i, text := range ranges {
		field := fmt.Sprintf("resource.sourceRanges[%d]", i)
		_, notRange := netip.ParsePrefix(text)
		if _, notAddress := netip.ParseAddr(text); notRange != nil && notAddress != nil {
			return invalidf(field, text, "Must be a CIDR address range.")
		}
		if strings.Contains(text, ":") != strings.Contains(ranges[0], ":") {
			return invalidf(field, text, "Mixture of IPv4 and IPv6 in the same rule is not allowed.")
		}
	}
	return nil
}

func checkPorts(entry *compute.FirewallAllowed) *apiError {
	named := []string{"tcp", "udp", "icmp", "esp", "ah", "ipip", "sctp", "all"}
	if _, err := strconv.ParseUint(entry.IPProtocol, 10, 8); err != nil && !slices.Contains(named, entry.IPProtocol) {
		return invalidf("resource.allowed.IPProtocol", entry.IPProtocol, "Must be one of %v or a protocol number.", named)
	}
	for _, ports := range entry.Ports {
		if !slices.Contains([]string{"tcp", "udp", "sctp"}, entry.IPProtocol) {
			return invalidf("resource.allowed.ports", ports, "Ports may only be specified for TCP, UDP and SCTP.")
		}
		for _, port := range strings.SplitN(ports, "-", 2) {
			if _, err := strconv.ParseUint(port, 10, 16); err != nil {
				return invalidf("resource.allowed.ports", ports, "Must be a port or a range of ports.")
			}
		}
	}
	return nil
}

// AddFirewallPolicy adds a policy of the organization that applies to all instances. Its one rule
// admits all traffic from these ranges.
func (s *Server) AddFirewallPolicy(name string, sourceRanges ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.company.policies = append(s.company.policies, &compute.InstancesGetEffectiveFirewallsResponseEffectiveFirewallPolicy{
		Name: fmt.Sprint(s.number()), ShortName: name, Type: "HIERARCHY",
		Rules: []*compute.FirewallPolicyRule{{Action: "allow", Direction: "INGRESS", Priority: 1000,
			Match: &compute.FirewallPolicyRuleMatcher{SrcIpRanges: sourceRanges,
				Layer4Configs: []*compute.FirewallPolicyRuleMatcherLayer4Config{{IpProtocol: "all"}}}}},
	})
}

// effectiveFirewalls serves the rules and policies that apply to an instance.
func (s *Server) effectiveFirewalls(c *call, r *record) (any, *apiError) {
	if nic := c.query.Get("networkInterface"); nic != "nic0" {
		return nil, invalidf("networkInterface", nic, "The instance has no such network interface.")
	}
	result := map[string]any{}
	if rules := s.rulesFor(typed[compute.Instance](r.body)); rules != nil {
		result["firewalls"] = rules
	}
	if s.company.policies != nil {
		result["firewallPolicys"] = s.company.policies
	}
	return result, nil
}

// rulesFor returns the enabled rules of an instance's network whose targets include it, by name.
func (s *Server) rulesFor(instance *compute.Instance) (rules []*compute.Firewall) {
	for path, r := range s.resources {
		if _, kind, _ := cutPlace(path); kind != "firewalls" || r.hidden {
			continue
		}
		rule := typed[compute.Firewall](r.body)
		everybody := rule.TargetTags == nil && rule.TargetServiceAccounts == nil
		if !rule.Disabled && rule.Network == instance.NetworkInterfaces[0].Network &&
			(everybody || hasAny(instance, rule.TargetTags, rule.TargetServiceAccounts)) {
			rules = append(rules, rule)
		}
	}
	slices.SortFunc(rules, func(a, b *compute.Firewall) int { return strings.Compare(a.Name, b.Name) })
	return rules
}

// hasAny reports whether an instance has one of these tags or service accounts.
func hasAny(instance *compute.Instance, tags, accounts []string) bool {
	return slices.ContainsFunc(instance.Tags.Items, func(tag string) bool { return slices.Contains(tags, tag) }) ||
		slices.ContainsFunc(instance.ServiceAccounts, func(a *compute.ServiceAccount) bool { return slices.Contains(accounts, a.Email) })
}
