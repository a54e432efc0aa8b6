package egress

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// portPrefix begins the name of a port, and the container's address follows in hexadecimal. So the
// kernel refuses a second container with that address, whichever agent or process has made the first.
// NetworkManager and systemd-networkd leave links alone whose names begin with "veth".
const portPrefix = "vethecs"

func portName(address netip.Addr) string { return fmt.Sprintf("%s%x", portPrefix, address.AsSlice()) }

// Port is the machine's end of a container's link. The kernel removes it with the container's network namespace.
type Port struct {
	Address netip.Addr // of the container
	Index   int        // of the link
	Bridge  int        // the index of the bridge
}

// RemovePorts removes what the kernel still has of the ports of containers that have ended:
//
//   - A connection that was not closed in order keeps the namespace and its link for minutes.
//   - The ARP cache has room for only 1,024 addresses by default.
//   - Tracked connections would lead their peers to the next container with the address.
//
// Removing a link takes tens of milliseconds, so it is best called when the kernel has had time to do that. Each
// call reads all tracked connections, so it is best called for many ports at once.
func RemovePorts(ports ...Port) (err error) {
	unused := sources{}
	for _, p := range ports {
		link, missing := netlink.LinkByName(portName(p.Address))
		if missing == nil && link.Attrs().Index != p.Index {
			continue // another container has the address now
		}
		if missing == nil {
			if failed := netlink.LinkDel(link); failed != nil && !errors.Is(failed, unix.ENODEV) {
				err = errors.Join(err, fmt.Errorf("remove the link %s: %w", link.Attrs().Name, failed))
			}
		}
		_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: p.Bridge, IP: p.Address.AsSlice()}) // it exists only if the task has used its network
		unused[p.Address] = true
	}
	_, failed := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, unused)
	if failed != nil && !errors.Is(failed, netlink.ErrDumpInterrupted) {
		err = errors.Join(err, fmt.Errorf("remove tracked connections: %w", failed))
	}
	return err
}

// sources selects the tracked connections that were opened from certain addresses.
type sources map[netip.Addr]bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (s sources) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	from, _ := netip.AddrFromSlice(flow.Forward.SrcIP.To4())
	return s[from]
}
