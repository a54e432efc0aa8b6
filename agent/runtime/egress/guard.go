package egress

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"ecs/internal/cloudaddr"
	"ecs/internal/netguard"
	"ecs/internal/task"
)

// addressesMaxAge is how long a Guard relies on what it knows of the machine's addresses.
const addressesMaxAge = 2 * time.Second

// Guard decides to which addresses the agent connects for a task with a list of hosts. Those connections start
// on the machine, so the firewall rules of the bridge do not apply to them. It is safe for concurrent use.
type Guard struct {
	Policy netguard.Policy

	mu      sync.Mutex
	checked time.Time
	local   []netip.Prefix // the machine's own addresses and those of its containers
	rules   netguard.Rules
}

// Refusal returns why a task may not reach an address, or "" if it may. It refuses all addresses while it can't read
// those of the machine.
func (g *Guard) Refusal(addr netip.Addr) task.HostRefusal {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.checked) > addressesMaxAge && g.refresh() != nil {
		return task.HostDenied
	}
	isLocal := slices.ContainsFunc(g.local, func(n netip.Prefix) bool { return n.Contains(addr) })
	switch {
	case isLocal, addr.IsLoopback(), cloudaddr.Contains(addr):
		return task.HostLocal
	case !addr.IsGlobalUnicast(), !g.rules.Permits(addr):
		return task.HostDenied
	}
	return ""
}

func (g *Guard) refresh() error {
	subnets, err := connectedSubnets()
	if err != nil {
		return err
	}
	g.rules = g.Policy.ForLists(subnets)
	g.local, err = localNetworks()
	for try := 0; errors.Is(err, netlink.ErrDumpInterrupted) && try < 20; try++ { // a container has got or lost its link
		g.local, err = localNetworks()
	}
	if err == nil {
		g.checked = time.Now()
	}
	return err
}

// localNetworks returns the addresses of the machine and of its containers. The machine's are taken from its routes,
// because those of a load balancer belong to no link.
func localNetworks() (found []netip.Prefix, _ error) {
	add := func(n *net.IPNet) {
		if p, err := netip.ParsePrefix(n.String()); err == nil {
			found = append(found, p)
		}
	}
	routes, errRoutes := netlink.RouteListFiltered(unix.AF_INET, &netlink.Route{Table: unix.RT_TABLE_LOCAL}, netlink.RT_FILTER_TABLE)
	for _, r := range routes {
		add(r.Dst)
	}
	addresses, err := netlink.AddrList(nil, unix.AF_INET)
	for _, a := range addresses {
		if toContainers(a.Label) { // the label begins with the name of the link
			add(a.IPNet)
		}
	}
	return found, errors.Join(errRoutes, err)
}
