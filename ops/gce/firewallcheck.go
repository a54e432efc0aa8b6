package gce

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/api/compute/v1"

	"ecs/internal/netguard"
)

// checkFirewall returns an error if the rules of a company's network keep out what the cluster needs, or admit callers
// that allow_from excludes. It asks which rules apply to one of these machines, because that needs no right in the
// network's project. It accepts any rules that have the right effect.
func (m *Manager) checkFirewall(ctx context.Context, all []*Instance) error {
	controls := ofRole(present(all), roleControl)
	if !m.d.subnet.given || len(controls) == 0 {
		return nil
	}
	var have *compute.InstancesGetEffectiveFirewallsResponse
	err := m.project.request(ctx, "read the firewall rules of "+controls[0].Name, func() (err error) {
		have, err = m.project.Compute.Instances.GetEffectiveFirewalls(m.d.Project, controls[0].Zone, controls[0].Name,
			"nic0").Context(ctx).Do()
		return err
	})
	if err != nil {
		m.project.say("warning: the firewall rules were not checked: %v", err)
		return nil
	}
	f := newFirewall(m.d, have.Firewalls)
	err = errors.Join(f.checkAdmitted(), f.checkExcluded())
	if err != nil && slices.ContainsFunc(have.FirewallPolicys, decidesIngress) {
		m.project.say("warning: unless a firewall policy of the network provides for it, %v", err)
		return nil
	}
	return err
}

// decidesIngress reports whether a policy can admit or refuse connections. Its rules may name tags and groups of
// addresses that only the network's owner can resolve.
func decidesIngress(policy *compute.InstancesGetEffectiveFirewallsResponseEffectiveFirewallPolicy) bool {
	return slices.ContainsFunc(policy.Rules, func(r *compute.FirewallPolicyRule) bool {
		return r.Direction == "INGRESS" && r.Action != "goto_next" && !r.Disabled
	})
}

// firewall has the ingress rules that apply to a control instance, in the order in which Google tries them.
type firewall struct {
	d     *Deployment
	rules []*compute.Firewall
}

func newFirewall(d *Deployment, all []*compute.Firewall) firewall {
	all = slices.DeleteFunc(all, func(r *compute.Firewall) bool {
		return r.Disabled || r.Direction == "EGRESS" || isForOthers(r, d.subnet)
	})
	// Among rules of one priority, those that deny come first.
	slices.SortStableFunc(all, func(a, b *compute.Firewall) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(len(b.Denied), len(a.Denied)))
	})
	return firewall{d, all}
}

// isForOthers reports whether a rule is limited to destinations that are neither the machines nor the cluster's address.
func isForOthers(r *compute.Firewall, s subnet) bool {
	return len(r.DestinationRanges) > 0 && !slices.ContainsFunc(r.DestinationRanges, func(text string) bool {
		n, err := netguard.ParseNetwork(text)
		return err == nil && (n.Overlaps(s.prefix) || !netguard.IsPrivate(n.Masked()))
	})
}

// source is where connections come from: a range of addresses, or the cluster's machines with an account.
type source struct {
	network netip.Prefix
	account string
}

// decide returns the first rule that applies to all connections from a source to a port, or nil.
func (f firewall) decide(from source, protocol string, port int) *compute.Firewall {
	for _, r := range f.rules {
		applies := slices.ContainsFunc(sourceRanges(r), func(n netip.Prefix) bool { return covers(n, from.network) }) ||
			from.account != "" && (slices.Contains(r.SourceServiceAccounts, from.account) || slices.Contains(r.SourceTags, f.d.Prefix()))
		if applies && hasPort(r, protocol, port) {
			return r
		}
	}
	return nil
}

// checkAdmitted returns an error with the owner's commands if the cluster lacks connections.
func (f firewall) checkAdmitted() error {
	var reasons, commands []string
	for _, want := range rulesOf(f.d).all() {
		if reason := f.lack(want); reason != "" {
			reasons = append(reasons, reason)
			exists := slices.ContainsFunc(f.rules, func(r *compute.Firewall) bool { return r.Name == want.Name })
			commands = append(commands, ruleCommand(f.d.subnet, want, exists))
		}
	}
	if reasons == nil {
		return nil
	}
	return fmt.Errorf("the network keeps out what the cluster needs: %s. %s", strings.Join(reasons, "; "), askOwner(commands...))
}

// lack describes the first connection that a wanted rule would admit and the firewall does not. It returns "" if there is none.
func (f firewall) lack(want *compute.Firewall) string {
	for _, from := range f.sources(want) {
		for _, allowed := range want.Allowed {
			for _, ports := range allowed.Ports {
				first, last := portRange(ports)
				for port := first; port <= last; port++ {
					what := fmt.Sprintf("%s:%d from %s", allowed.IPProtocol, port, cmp.Or(from.account, from.network.String()))
					switch r := f.decide(from, allowed.IPProtocol, port); {
					case port == redirectPort: // the cluster works without it
					case r == nil:
						return "no rule admits " + what
					case len(r.Denied) > 0:
						return fmt.Sprintf("the rule %s denies %s, so the cluster's rule needs a --priority below %d",
							r.Name, what, r.Priority)
					}
				}
			}
		}
	}
	return ""
}

// The ports of publicPorts.
const redirectPort, apiPort = 80, 443

// sources returns the sources that the firewall must admit for a wanted rule.
func (f firewall) sources(want *compute.Firewall) (all []source) {
	if want.Name == rulesOf(f.d).callers.Name && f.d.Access.allowed == nil && len(f.callers()) > 0 {
		return nil // without allow_from, the network's owner may choose the callers
	}
	for _, account := range want.SourceServiceAccounts {
		all = append(all, source{f.d.subnet.prefix, account})
	}
	for _, n := range sourceRanges(want) {
		if !slices.Contains(formerProbeRanges, n.String()) {
			all = append(all, source{network: n})
		}
	}
	return all
}

// caller is a range of addresses that a rule admits to the API.
type caller struct {
	network netip.Prefix
	rule    string
}

// callers returns who can reach the API at the cluster's address.
func (f firewall) callers() (all []caller) {
	for _, r := range f.rules {
		for _, n := range sourceRanges(r) {
			arrives := f.d.Access.Internal || !netguard.IsPrivate(n)
			if arrives && len(r.Denied) == 0 && !isGoogles(n) && f.decide(source{network: n}, "tcp", apiPort) == r {
				all = append(all, caller{n, r.Name})
			}
		}
	}
	return all
}

// isGoogles reports whether a range is one of Google's health checks or of its Identity-Aware Proxy.
func isGoogles(n netip.Prefix) bool {
	return slices.Contains(probeRanges, n.String()) || n.String() == "35.235.240.0/20"
}

// checkExcluded returns an error if a rule makes allow_from void.
func (f firewall) checkExcluded() error {
	allowed, own := f.d.Access.allowed, rulesOf(f.d).callers
	for _, c := range f.callers() {
		if allowed == nil || slices.ContainsFunc(allowed, func(n netip.Prefix) bool { return covers(n, c.network) }) {
			continue
		}
		remedy := fmt.Sprintf("Have the network's owner narrow that rule, or override it with one that denies tcp:443 to %s "+
			"and ranks below the cluster's rules. Or add the range to allow_from in %s", f.d.account(roleControl), f.d.Path)
		if c.rule == own.Name {
			remedy = askOwner(ruleCommand(f.d.subnet, own, true))
		}
		return fmt.Errorf("the firewall rule %s admits %s to the API, although allow_from does not. %s", c.rule, c.network, remedy)
	}
	return nil
}

func covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// sourceRanges returns the IPv4 ranges of a rule. A rule without any source applies to everybody.
func sourceRanges(r *compute.Firewall) (all []netip.Prefix) {
	texts := r.SourceRanges
	if len(texts)+len(r.SourceTags)+len(r.SourceServiceAccounts) == 0 {
		texts = []string{everybody}
	}
	for _, text := range texts {
		if n, err := netguard.ParseNetwork(text); err == nil {
			all = append(all, n.Masked())
		}
	}
	return all
}

// hasPort reports whether a rule allows or denies a port. A protocol without ports stands for all of them.
func hasPort(r *compute.Firewall, protocol string, port int) bool {
	entries := slices.Clone(r.Allowed)
	for _, denied := range r.Denied {
		entries = append(entries, &compute.FirewallAllowed{IPProtocol: denied.IPProtocol, Ports: denied.Ports})
	}
	names := []string{"all", protocol, map[string]string{"tcp": "6", "udp": "17"}[protocol]}
	inRange := func(ports string) bool {
		first, last := portRange(ports)
		return first <= port && port <= last
	}
	return slices.ContainsFunc(entries, func(e *compute.FirewallAllowed) bool {
		return slices.Contains(names, strings.ToLower(e.IPProtocol)) && (len(e.Ports) == 0 || slices.ContainsFunc(e.Ports, inRange))
	})
}

// portRange parses 443 or 7448-7450. Google accepts no other texts, which would give 0.
func portRange(text string) (first, last int) {
	from, to, _ := strings.Cut(text, "-")
	first, _ = strconv.Atoi(from)
	last, _ = strconv.Atoi(cmp.Or(to, from))
	return first, last
}
