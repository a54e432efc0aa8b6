package target

import (
	"errors"
	"net/netip"
	"net/url"
	"strings"
	"syscall"

	"ecs/internal/netguard"
)

// ErrNotPublic refuses an address. It completes a sentence about a URL.
var ErrNotPublic = errors.New("leads to an address that is not public, such as a loopback, link-local or private one " +
	"(whoever operates the control nodes can allow it with their setting webhook_allow)")

// Guard decides which addresses webhooks may call. The zero value allows only public ones.
type Guard netguard.Guard

func (g Guard) permits(addr netip.Addr) bool { return netguard.Guard(g).Permits(addr) }

// CheckURL returns ErrNotPublic if the URL shows by itself that it may not be called. It resolves
// no name, because the answer may be another one when the call is made.
func (g Guard) CheckURL(u *url.URL) error {
	host, permitted := strings.ToLower(strings.TrimSuffix(u.Hostname(), ".")), true
	if addr, err := netip.ParseAddr(host); err == nil {
		permitted = g.permits(addr)
	} else if strings.HasSuffix("."+host, ".localhost") {
		permitted = g.permits(netip.AddrFrom4([4]byte{127, 0, 0, 1})) || g.permits(netip.IPv6Loopback())
	}
	if !permitted {
		return ErrNotPublic
	}
	return nil
}

// Control is for net.Dialer, which calls it with the resolved address just before it connects.
// A name that changes its address therefore can't get past the check.
func (g Guard) Control(_, address string, _ syscall.RawConn) error {
	if to, err := netip.ParseAddrPort(address); err != nil || !g.permits(to.Addr()) {
		return ErrNotPublic
	}
	return nil
}
