package target

import (
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"syscall"

	"ecs/internal/cloudaddr"
)

// ErrNotPublic refuses an address. It completes a sentence about a URL.
var ErrNotPublic = errors.New("leads to an address that is not public, such as a loopback, link-local or private one " +
	"(whoever operates the control nodes can allow it with their setting webhook_allow)")

// Guard decides which addresses webhooks may call. The zero value allows only public ones.
type Guard struct {
	Allowed []netip.Prefix // in addition to the public addresses
}

var (
	globalIPv6 = netip.MustParsePrefix("2000::/3")
	nat64      = netip.MustParsePrefix("64:ff9b::/96")

	// special are the addresses that are not public, besides those of cloudaddr and those of IPv6 outside of globalIPv6.
	special = prefixes(
		"0.0.0.0/8", "127.0.0.0/8", // this machine
		"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", // private
		"100.64.0.0/10",                                   // carrier-grade NAT
		"224.0.0.0/3",                                     // multicast, reserved and broadcast
		"192.0.0.0/24", "192.88.99.0/24", "198.18.0.0/15", // protocols and benchmarks
		"192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32", "3fff::/20", // documentation
		"2001::/23", "2002::/16", // protocols; Teredo and 6to4 lead to any address of IPv4
	)
)

func prefixes(texts ...string) (all []netip.Prefix) {
	for _, text := range texts {
		all = append(all, netip.MustParsePrefix(text))
	}
	return all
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

// CheckURL returns ErrNotPublic if the URL shows by itself that it may not be called. It resolves
// no name, because the answer may be another one when the call is made.
func (g Guard) CheckURL(u *url.URL) error {
	host, permitted := strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), true
	if addr, err := netip.ParseAddr(host); err == nil {
		permitted = g.Permits(addr)
	} else if strings.HasSuffix("."+host, ".localhost") {
		permitted = g.Permits(netip.AddrFrom4([4]byte{127, 0, 0, 1})) || g.Permits(netip.IPv6Loopback())
	}
	if !permitted {
		return ErrNotPublic
	}
	return nil
}

// Control is for net.Dialer, which calls it with the resolved address just before it connects.
// A name that changes its address therefore can't get past the check.
func (g Guard) Control(_, address string, _ syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(address); err != nil || !g.Permits(to.Addr()) {
		return ErrNotPublic
	}
	return nil
}
