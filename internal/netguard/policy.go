package netguard

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"ecs/internal/cloudaddr"
)

// None is the value of the setting egress_allow that allows no network.
const None = "none"

// Policy holds the settings of an agent that say which IPv4 addresses its tasks may reach. The zero value denies the
// machine's subnets and all addresses that are not public.
type Policy struct {
	// Allow and Deny are the settings egress_allow and egress_deny.
	Allow, Deny []netip.Prefix
	// ListsAllow is the setting hosts_private, which applies only to tasks with a list of hosts.
	ListsAllow []netip.Prefix
}

// ParsePolicy reads the settings egress_allow, egress_deny and hosts_private. An error names the setting that is
// wrong.
func ParsePolicy(allow, deny, listsAllow []string) (p Policy, err error) {
	if slices.Equal(allow, []string{None}) {
		allow = nil
	}
	if p.Allow, err = parseNetworks(allow); err != nil {
		return p, fmt.Errorf("egress_allow %w, or only the word %s", err, None)
	}
	if p.Deny, err = parseNetworks(deny); err != nil {
		return p, fmt.Errorf("egress_deny %w", err)
	}
	if p.ListsAllow, err = parseNetworks(listsAllow); err != nil {
		return p, fmt.Errorf("hosts_private %w", err)
	}
	for _, n := range p.Allow {
		if slices.Contains(p.Deny, n) {
			return p, fmt.Errorf("egress_allow and egress_deny both name %s: remove it from one of them", n)
		}
		if n.Addr().IsLoopback() || slices.ContainsFunc(cloudaddr.Networks(), func(c netip.Prefix) bool { return c == n || isPartOf(n, c) }) {
			return p, fmt.Errorf("egress_allow %s: tasks never reach their own machine, link-local addresses or a cloud's metadata server, so remove that entry", n)
		}
	}
	return p, nil
}

// ParseNetwork parses an IPv4 network, or an address as the network that has only that address. The result is not masked.
func ParseNetwork(text string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(text)
	if err != nil {
		network, err = netip.ParsePrefix(text + "/32")
	}
	if err != nil || !network.Addr().Is4() {
		return netip.Prefix{}, fmt.Errorf("%q: want an IPv4 address or a network such as 10.20.0.0/24", text)
	}
	return network, nil
}

func parseNetworks(texts []string) (all []netip.Prefix, _ error) {
	for _, text := range texts {
		network, err := ParseNetwork(text)
		if err != nil {
			return nil, err
		}
		all = append(all, network.Masked())
	}
	slices.SortFunc(all, func(a, b netip.Prefix) int { return cmp.Or(a.Addr().Compare(b.Addr()), a.Bits()-b.Bits()) })
	return slices.Compact(all), nil
}

// Join returns networks as text, with a separator between them.
func Join(networks []netip.Prefix, separator string) string {
	var texts []string
	for _, n := range networks {
		texts = append(texts, n.String())
	}
	return strings.Join(texts, separator)
}

// String returns the policy as an agent reports it, such as "allow=none deny=192.0.2.1/32 hosts=".
func (p Policy) String() string {
	allow := cmp.Or(Join(p.Allow, ","), None)
	return "allow=" + allow + " deny=" + Join(p.Deny, ",") + " hosts=" + Join(p.ListsAllow, ",")
}

// PolicyOf reads the result of Policy.String. ok is false if the text is invalid. It is also false if allow is empty,
// with which an agent up to release 1.5.0 reports that it leaves private networks open.
func PolicyOf(text string) (p Policy, ok bool) {
	values := map[string][]string{}
	for field := range strings.FieldsSeq(text) {
		if name, list, _ := strings.Cut(field, "="); list != "" {
			values[name] = strings.Split(list, ",")
		}
	}
	p, err := ParsePolicy(values["allow"], values["deny"], values["hosts"])
	return p, err == nil && values["allow"] != nil
}

// ForEgress returns the rules for tasks with the network egress, on a machine that is connected to these subnets.
func (p Policy) ForEgress(subnets []netip.Prefix) Rules { return p.rules(subnets, nil) }

// ForLists returns the rules for tasks with a list of hosts, on a machine that is connected to these subnets.
func (p Policy) ForLists(subnets []netip.Prefix) Rules { return p.rules(subnets, p.ListsAllow) }

func (p Policy) rules(subnets, listsAllow []netip.Prefix) Rules {
	privateSubnets := slices.DeleteFunc(slices.Clone(subnets), func(n netip.Prefix) bool { return !n.Addr().IsPrivate() })
	// The smallest network decides. Among equal networks, the one that is added first does.
	named := Rules{}.with(false, p.Deny).with(true, p.Allow)
	named = named.with(false, privateSubnets).with(true, listsAllow).with(false, subnets)
	slices.SortStableFunc(named, func(a, b rule) int { return b.network.Bits() - a.network.Bits() })
	all := append(Rules{}.with(false, cloudaddr.Networks()), named...)
	return all.with(false, special)
}
