package lifecycle

import (
	"net/netip"
	"slices"
	"strings"

	"ecs/control/api/e2b"
	"ecs/control/codec"
	"ecs/internal/hostlist"
)

const (
	// allTraffic is ALL_TRAFFIC of the SDK.
	allTraffic = "0.0.0.0/0"
	// anyName matches every name in allowOut. Like all names, it applies only to the ports of the web, so it
	// becomes anyHTTP and anyHTTPS.
	anyName           = "*"
	anyHTTP, anyHTTPS = "*:80", "*:443"
)

// rules say in E2B's terms what a sandbox may reach: whatever Allow matches, and whatever Deny does not match.
type rules struct {
	Internet *bool    // false is the same as allTraffic in Deny
	Allow    []string `json:",omitempty"` // addresses, subnets and names
	Deny     []string `json:",omitempty"` // addresses and subnets
	// Headers are added to requests, and allow no host. They are not nil if the caller has named a host for them, even without a header.
	Headers []codec.HeaderRule `json:",omitzero"`
}

func (q rules) hasEntries() bool      { return len(q.Allow)+len(q.Deny) > 0 }
func (q rules) demandsInternet() bool { return q.Internet != nil && *q.Internet }
func (q rules) forbidsInternet() bool { return q.Internet != nil && !*q.Internet }

// hosts translates the rules to a list of hosts. byDefault says that the list begins with the entry *, only because
// the rules do not deny all traffic.
func (q rules) hosts() (list hostlist.List, byDefault bool, err error) {
	if n := len(q.Allow) + len(q.Deny); n > hostlist.MaxEntries+1 { // allTraffic in Deny needs no entry
		return nil, false, e2b.Invalid("allowOut and denyOut have %d entries, and may have at most %d together", n, hostlist.MaxEntries)
	}
	exceptions, deniesAll, err := q.denied()
	if err != nil {
		return nil, false, err
	}
	var entries []string
	for _, text := range q.Allow {
		more, err := allowedBy(text, deniesAll)
		if err != nil {
			return nil, false, err
		}
		entries = append(entries, more...)
	}
	if slices.Contains(entries, hostlist.Everything) {
		entries = []string{hostlist.Everything}
	} else if !deniesAll {
		entries, byDefault = slices.Concat([]string{hostlist.Everything}, exceptions, entries), true
	}
	if list, err = hostlist.Parse(entries); err != nil {
		return nil, false, e2b.Invalid("allowOut and denyOut: %v", err)
	}
	return list, byDefault, nil
}

// denied returns Deny as exceptions from the entry *, and whether the rules deny all traffic.
func (q rules) denied() (exceptions []string, all bool, err error) {
	for _, text := range q.Deny {
		switch subnet, ok := parseSubnet(text); {
		case !ok, subnet.String() == "0.0.0.0/32": // 0.0.0.0 alone would deny nothing, although the caller means everything
			return nil, false, e2b.Invalid("the entry %.100q of denyOut must be a host's address, a subnet, or %s for all traffic; "+
				"names can only be allowed, with allowOut", text, allTraffic)
		case subnet.Addr().Is4(): // sandboxes have no IPv6
			exceptions, all = append(exceptions, "!"+subnet.String()), all || subnet.Bits() == 0
		}
	}
	return exceptions, all || q.forbidsInternet(), nil
}

// allowedBy translates one entry of allowOut.
func allowedBy(text string, deniesAll bool) ([]string, error) {
	switch subnet, ok := parseSubnet(text); {
	case ok && subnet.Addr().Is6():
		return nil, nil
	case ok && subnet.Bits() == 0:
		return []string{hostlist.Everything}, nil
	case ok:
		return []string{subnet.String()}, nil
	}
	switch entry, err := hostlist.ParseEntry(text); {
	case err != nil:
		return nil, e2b.Invalid("the entry %.100q of allowOut %v", text, err)
	case entry.IsException():
		return nil, e2b.Invalid("the entry %.100q of allowOut belongs in denyOut, without its !", text)
	case !deniesAll: // E2B refuses this too, because the caller would believe that all other hosts are denied
		return nil, e2b.Invalid("the entry %.100q of allowOut needs denyOut: ['%s'] (ALL_TRAFFIC), or other hosts would be allowed too", text, allTraffic)
	case entry.String() == anyName:
		return []string{anyHTTP, anyHTTPS}, nil
	}
	return []string{text}, nil
}

// parseSubnet parses an address or a subnet. It converts an IPv4-mapped IPv6 value to IPv4.
func parseSubnet(text string) (netip.Prefix, bool) {
	text = strings.TrimSpace(text)
	subnet, err := netip.ParsePrefix(text)
	if err != nil {
		addr, _ := netip.ParseAddr(text) // an invalid address gives an invalid subnet
		subnet = netip.PrefixFrom(addr, addr.BitLen())
	}
	if subnet = subnet.Masked(); subnet.Addr().Is4In6() {
		subnet = netip.PrefixFrom(subnet.Addr().Unmap(), subnet.Bits()-96)
	}
	return subnet, subnet.IsValid()
}

// rulesOf translates a stored list of hosts back. Allow and Deny are not nil.
func rulesOf(hosts []string) rules {
	q := rules{Allow: []string{}, Deny: []string{}}
	if !slices.Contains(hosts, hostlist.Everything) {
		q.Deny = append(q.Deny, allTraffic)
	}
	hasExceptions := hostlist.Stored(hosts).HasExceptions()
	hasAnyName := slices.Contains(hosts, anyHTTP) && slices.Contains(hosts, anyHTTPS)
	for _, entry := range hosts {
		switch subnet, isException := strings.CutPrefix(entry, "!"); {
		case isException:
			q.Deny = append(q.Deny, subnet)
		case entry == hostlist.Everything && hasExceptions: // allTraffic in Allow would override the exceptions
		case entry == hostlist.Everything:
			q.Allow = append(q.Allow, allTraffic)
		case entry == anyHTTP && hasAnyName:
			q.Allow = append(q.Allow, anyName)
		case entry != anyHTTPS || !hasAnyName:
			q.Allow = append(q.Allow, entry)
		}
	}
	return q
}
