package gce

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"ecs/internal/netguard"
)

// maxCallerRanges is Google's limit for the source ranges of one firewall rule.
const maxCallerRanges = 5000

// everybody is the range of all IPv4 addresses.
const everybody = "0.0.0.0/0"

// Access says who can reach the cluster's address.
type Access struct {
	// Internal makes the address a private one of the cluster's subnet.
	Internal bool
	// AllowFrom are the addresses and networks of the callers. If it is nil, a new cluster admits everybody, or all
	// private addresses if it is internal, and an existing one keeps admitting the callers that it does.
	AllowFrom []string
	allowed   []netip.Prefix // the same, parsed
}

// complete parses AllowFrom.
func (a *Access) complete() error {
	// Google reads an empty list as everybody, which is the opposite of what a person means by it.
	if a.AllowFrom != nil && len(a.AllowFrom) == 0 || len(a.AllowFrom) > maxCallerRanges {
		return fmt.Errorf("allow_from has %d entries: want 1 to %d networks such as 203.0.113.0/24, or %s for everybody",
			len(a.AllowFrom), maxCallerRanges, everybody)
	}
	var faults []error
	for _, text := range a.AllowFrom {
		network, err := netguard.ParseNetwork(text)
		switch {
		case err != nil:
			faults = append(faults, fmt.Errorf("allow_from %w", err))
		case network != network.Masked():
			faults = append(faults,
				fmt.Errorf("allow_from %s: write %s for the address, or %s for the whole network", text, network.Addr(),
					network.Masked()))
		case !slices.Contains(a.allowed, network):
			a.allowed = append(a.allowed, network)
		}
	}
	if !a.Internal && a.allowed != nil && !slices.ContainsFunc(a.allowed, func(n netip.Prefix) bool { return !netguard.IsPrivate(n) }) {
		faults = append(faults, errors.New(`allow_from has only private networks, from which nobody reaches a public address: `+
			`list the callers' public addresses, or set "internal": true`))
	}
	return errors.Join(faults...)
}

// callers returns the source ranges of a new firewall rule for callers.
func (a *Access) callers(s subnet) (ranges []string) {
	networks := a.allowed
	if networks == nil && !a.Internal {
		return []string{everybody}
	}
	if networks == nil {
		networks = netguard.PrivateNetworks()
		if s.prefix.IsValid() && !netguard.IsPrivate(s.prefix) {
			networks = append(networks, s.prefix)
		}
	}
	for _, n := range networks {
		ranges = append(ranges, n.String())
	}
	return ranges
}

// condition says where a caller has to be. It returns "" if the address is open to everybody.
func (a *Access) condition() string {
	const inside = "inside the cluster's network, or in one that is connected to it by VPN, Interconnect or peering"
	switch {
	case a.Internal && a.allowed != nil:
		return inside + ", and at an address in allow_from"
	case a.Internal:
		return inside
	case a.allowed != nil && !slices.Contains(a.AllowFrom, everybody):
		return "at a public address in allow_from"
	}
	return ""
}
