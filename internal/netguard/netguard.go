// Package netguard decides which addresses callers may reach, with a webhook or from a task. Such a connection
// comes from a node, and must not lead into the cluster's own network.
package netguard

import (
	"net/netip"
	"slices"

	"ecs/internal/cloudaddr"
)

// Guard decides which addresses may be called. The zero value allows only public ones.
type Guard struct {
	Allowed []netip.Prefix // in addition to the public addresses
}

var (
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	nat64      = netip.MustParsePrefix("64:ff9b::/96")

	// private are the ranges for private networks. The last one is for carrier-grade NAT, and VPNs and clouds use it too.
	private = prefixes("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10")
	// special are the addresses that are not public, besides those of cloudaddr and those of IPv6 outside of globalIPv6.
	special = slices.Concat(private, prefixes(
		"0.0.0.0/8", "127.0.0.0/8", // this machine
		"224.0.0.0/3",                                     // multicast, reserved and broadcast
		"192.0.0.0/24", "192.88.99.0/24", "198.18.0.0/15", // protocols and benchmarks
		"192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32", "3fff::/20", // documentation
		"2001::/23", "2002::/16", // protocols; Teredo and 6to4 lead to any address of IPv4
	))
)

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
}

// PrivateNetworks returns the IPv4 ranges for private networks, including the one for carrier-grade NAT.
func PrivateNetworks() []netip.Prefix { return slices.Clone(private) }

// IsPrivate reports whether all addresses of a network are in PrivateNetworks.
func IsPrivate(n netip.Prefix) bool {
	return slices.ContainsFunc(private, func(p netip.Prefix) bool { return p == n || isPartOf(n, p) })
}

// Permits reports whether an address may be called. An address of IPv6 that stands for one of IPv4
// is judged as that one.
func (g Guard) Permits(addr netip.Addr) bool {
	addr = addr.WithZone("").Unmap() // no prefix contains an address with a zone
	if nat64.Contains(addr) {
		addr = netip.AddrFrom4([4]byte(addr.AsSlice()[12:]))
	}
	contains := func(p netip.Prefix) bool { return p.Contains(addr) }
	public := (addr.Is4() || globalIPv6.Contains(addr)) && !slices.ContainsFunc(special, contains) && !cloudaddr.Contains(addr)
	return public || slices.ContainsFunc(g.Allowed, contains)
}
