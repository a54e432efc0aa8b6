package netguard

import (
	"net/netip"
	"slices"
)

// Rules say which IPv4 addresses a task may reach. The first rule whose network contains an address decides, and an
// address without a rule is permitted.
type Rules []rule

type rule struct {
	network netip.Prefix
	permit  bool
}

func (r Rules) with(permit bool, networks []netip.Prefix) Rules {
	for _, n := range networks {
		r = append(r, rule{n, permit})
	}
	return r
}

// Permits reports whether a task may reach an address. It permits no IPv6 address.
func (r Rules) Permits(addr netip.Addr) bool {
	i := slices.IndexFunc(r, func(one rule) bool { return one.network.Contains(addr) })
	return addr.Is4() && (i < 0 || r[i].permit)
}

// Denied returns the IPv4 addresses that Permits refuses, as the fewest networks possible. They are in ascending
// order and do not overlap, so a firewall can reject them without exceptions.
func (r Rules) Denied() []netip.Prefix {
	return r.deniedIn(netip.PrefixFrom(netip.IPv4Unspecified(), 0))
}

// deniedIn halves a network until the same rule decides about all addresses of each part.
func (r Rules) deniedIn(whole netip.Prefix) []netip.Prefix {
	if !slices.ContainsFunc(r, func(one rule) bool { return isPartOf(one.network, whole) }) {
		if r.Permits(whole.Addr()) {
			return nil
		}
		return []netip.Prefix{whole}
	}
	middle, bits := whole.Addr().As4(), whole.Bits()
	middle[bits/8] |= 0x80 >> (bits % 8)
	halves := []netip.Prefix{netip.PrefixFrom(whole.Addr(), bits+1), netip.PrefixFrom(netip.AddrFrom4(middle), bits+1)}
	denied := append(r.deniedIn(halves[0]), r.deniedIn(halves[1])...)
	if slices.Equal(denied, halves) {
		return []netip.Prefix{whole}
	}
	return denied
}

// isPartOf reports whether a network lies in a larger one.
func isPartOf(part, whole netip.Prefix) bool {
	return part.Bits() > whole.Bits() && whole.Contains(part.Addr())
}
