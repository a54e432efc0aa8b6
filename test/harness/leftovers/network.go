package leftovers

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// portPrefix begins the names of the links that agents make.
const portPrefix = "vethecs"

// Links describes the links of containers other than the warm ones.
func (m *Machine) Links(warm []string) (found []string, err error) {
	var used []string
	for _, dir := range warm {
		used = append(used, read("/proc", read(dir, "pid"), "root/sys/class/net/eth0/iflink"))
	}
	err = m.inspect(func(_ *netlink.Handle, links, bridges []netlink.Link) error {
		found = nil
		for _, link := range links {
			a := link.Attrs()
			ours := a.MasterIndex == 0 || slices.ContainsFunc(bridges, func(b netlink.Link) bool { return b.Attrs().Index == a.MasterIndex })
			text := fmt.Sprintf("link %s with index %d", a.Name, a.Index)
			if ours && strings.HasPrefix(a.Name, portPrefix) && !slices.Contains(used, strconv.Itoa(a.Index)) && !slices.Contains(m.before, text) {
				found = append(found, text)
			}
		}
		return nil
	})
	return found, err
}

// addresses describes what the bridges have besides their own address, and what the kernel would never remove.
// The addresses and entries of a port go with the port.
func (m *Machine) addresses() (found []string, err error) {
	err = m.inspect(func(h *netlink.Handle, _, bridges []netlink.Link) error {
		found = nil
		for _, bridge := range bridges {
			a := bridge.Attrs()
			addresses, errAddresses := h.AddrList(bridge, unix.AF_INET)
			neighbours, errNeighbours := h.NeighList(a.Index, unix.AF_INET)
			entries, errEntries := h.NeighList(a.Index, unix.AF_BRIDGE)
			if err := errors.Join(errAddresses, errNeighbours, errEntries); err != nil {
				return err
			}
			for _, address := range addresses[min(1, len(addresses)):] {
				found = append(found, fmt.Sprintf("address %s on %s", address.IPNet, a.Name))
			}
			for _, n := range neighbours {
				if isPermanent(n) {
					found = append(found, fmt.Sprintf("neighbour %s on %s", n.IP, a.Name))
				}
			}
			for _, n := range entries {
				if isPermanent(n) && !slices.Equal(n.HardwareAddr, a.HardwareAddr) {
					found = append(found, fmt.Sprintf("forwarding entry %s on %s", n.HardwareAddr, a.Name))
				}
			}
		}
		return nil
	})
	return found, err
}

// isPermanent reports whether an entry is for a single interface and never expires.
func isPermanent(n netlink.Neigh) bool {
	return n.State&(netlink.NUD_PERMANENT|netlink.NUD_NOARP) != 0 && len(n.HardwareAddr) > 0 && n.HardwareAddr[0]&1 == 0
}

// inspect calls look with all links of the agents' namespace, and with the cluster's bridges among them. It
// calls it again if the kernel's lists have changed while they were read.
func (m *Machine) inspect(look func(h *netlink.Handle, links, bridges []netlink.Link) error) (err error) {
	namespace := netns.None()
	if m.Namespace != "" {
		if namespace, err = netns.GetFromPath(m.Namespace); err != nil {
			return fmt.Errorf("open the network namespace %s: %w", m.Namespace, err)
		}
		defer namespace.Close()
	}
	h, err := netlink.NewHandleAt(namespace, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	defer h.Close()
	for {
		links, err := h.LinkList()
		if err == nil {
			bridges := slices.DeleteFunc(slices.Clone(links), func(l netlink.Link) bool { return !slices.Contains(m.bridges, l.Attrs().Name) })
			err = look(h, links, bridges)
		}
		if err == nil {
			return nil
		}
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			return fmt.Errorf("list links and their addresses: %w", err)
		}
	}
}
