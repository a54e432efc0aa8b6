package target

import (
	"cmp"
	"net/netip"
	"strconv"

	"ecs/internal/access"
	"ecs/internal/hostlist"
)

// Within reports whether the ceiling on hosts allows the receiver. c may be nil. A subnet allows no name,
// because looking the name up would already send it to a server of the caller's choice.
func (t *Target) Within(c *access.Ceilings) bool {
	if c == nil || c.Hosts == nil {
		return true
	}
	host := hostlist.Everything // only this entry allows a host that lists cannot spell, such as an IPv6 address
	if name, ok := hostlist.Name(t.URL.Hostname()); ok {
		host = name
	} else if addr, err := netip.ParseAddr(t.URL.Hostname()); err == nil && addr.Is4() {
		host = addr.String()
	}
	usual := hostlist.PortHTTPS
	if t.URL.Scheme == "http" {
		usual = hostlist.PortHTTP
	}
	return hostlist.FirstUncovered(c.Hosts, []string{host + ":" + cmp.Or(t.URL.Port(), strconv.Itoa(usual))}) == ""
}
