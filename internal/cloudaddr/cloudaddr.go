// Package cloudaddr lists the addresses at which clouds give a machine its credentials and
// settings. Nothing that a caller controls may reach them: no task, webhook or registry name.
package cloudaddr

import (
	"net/netip"
	"slices"
)

var networks = []netip.Prefix{
	netip.MustParsePrefix("169.254.0.0/16"),   // link-local, with the metadata servers of most clouds
	netip.MustParsePrefix("168.63.129.16/32"), // Azure's host service, whose address looks public
}

// Networks returns the list, which has only IPv4 networks. A machine's name server may be in one of them.
func Networks() []netip.Prefix { return slices.Clone(networks) }

// Contains reports whether an address is in one of the Networks.
func Contains(addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(p netip.Prefix) bool { return p.Contains(addr.Unmap()) })
}
