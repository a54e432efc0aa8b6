package egress

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/nsthread"
)

const (
	// innerName is the name of the link in the container.
	innerName = "eth0"
	// maxPorts is the kernel's limit for one bridge (BR_MAX_PORTS).
	maxPorts = 1 << 10
	// maxPrefix is the prefix length of the smallest subnet that the agent can share with Docker. Each of the two uses
	// one half of the subnet, and half of a /21 has 1,024 addresses, as many as a bridge has ports.
	maxPrefix = 21
	// forwardWithin is how long to wait for a new bridge port to start forwarding packets.
	forwardWithin = 10 * time.Second
)

// Bridge connects containers that were started without Docker to the Linux bridge of a Docker network. The firewall
// rules match on the bridge, so they apply to these containers too. A Bridge is safe for concurrent use.
//
// These containers get IP addresses from the upper half of the subnet, which Docker never uses. Docker always assigns
// the lowest free address, and the bridge runs out of ports before the lower half is used up.
type Bridge struct {
	index, mtu int
	gateway    netip.Prefix // the bridge's own address, with the length of the subnet's prefix
}

// Containers get their IP addresses round-robin. This leaves time to clean up an ended container's link, ARP entry and
// tracked connections before its address is reused.
//
// firstTurn is the offset in the address range at which this process starts. It is random, because several agents may
// share a bridge. turns counts the addresses that this process has tried.
var (
	firstTurn = rand.Uint32()
	turns     atomic.Uint32
)

var errSmallSubnet = errors.New("too small to share with the engine")

// CheckSubnet returns an error if the named network's subnet is smaller than a /21. The agent and Docker each assign
// addresses from one half of the subnet, so a smaller one is not enough. OpenBridge returns the same error in that
// case. CheckSubnet ignores other errors, such as a missing bridge, because they may be temporary.
func CheckSubnet(name string) error {
	if _, err := findBridge(name); errors.Is(err, errSmallSubnet) {
		return err
	}
	return nil
}

// ErrFull means that a bridge has no port left.
var ErrFull = fmt.Errorf("this node's network has %d containers, which is the kernel's limit; try again when some have ended", maxPorts-1)

// Capacity returns how many containers the network with that name can have.
func Capacity(name string) int {
	const taken = 3 // Three addresses are reserved: the subnet's first, its last, and the bridge's own.
	if b, err := findBridge(name); errors.Is(err, errSmallSubnet) {
		return 1<<(32-b.gateway.Bits()) - taken
	}
	return maxPorts - 1 // The kernel does not use port number 0.
}

// findBridge looks up the Linux bridge with the given name. If its subnet is too small, findBridge returns both the
// bridge and an error that wraps errSmallSubnet.
func findBridge(name string) (*Bridge, error) {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return nil, fmt.Errorf("find the bridge %s: %w", name, err)
	}
	own, err := netlink.AddrList(link, unix.AF_INET)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) || len(own) == 0 {
		return nil, errors.Join(fmt.Errorf("the bridge %s has no IPv4 address", name), err)
	}
	b := &Bridge{index: link.Attrs().Index, mtu: link.Attrs().MTU}
	if b.gateway, err = netip.ParsePrefix(own[0].IPNet.String()); err != nil {
		return nil, err
	}
	if b.gateway.Bits() > maxPrefix {
		return b, fmt.Errorf(`the subnet %s is %w; give "default-address-pools" in /etc/docker/daemon.json a size of %d or less`,
			b.gateway.Masked(), errSmallSubnet, maxPrefix)
	}
	return b, nil
}

// OpenBridge returns the bridge of the named Docker network. It first tests the bridge by connecting an empty network
// namespace to it.
//
// The caller must keep a Docker container running on the network, so that Docker does not remove the network.
func OpenBridge(name string) (*Bridge, error) {
	b, err := findBridge(name)
	if err != nil {
		return nil, err
	}
	var empty netns.NsHandle
	if err := nsthread.Run(func() (err error) { empty, err = netns.New(); return err }); err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	defer empty.Close()
	_, err = b.connect(empty) // The kernel deletes this test link together with the namespace.
	return b, err
}

// Connect gives the network namespace of a process a link, an address and a default route. The namespace must
// be new, and no program of a task may run in it yet.
func (b *Bridge) Connect(pid int) (Port, error) {
	inside, err := netns.GetFromPid(pid)
	if err != nil {
		return Port{}, fmt.Errorf("open the container's network namespace: %w", err)
	}
	defer inside.Close()
	return b.connect(inside)
}

func (b *Bridge) connect(inside netns.NsHandle) (Port, error) {
	host, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return Port{}, fmt.Errorf("open a netlink socket: %w", err)
	}
	defer host.Close()
	pair, address, err := b.addPair(host, inside)
	if errors.Is(err, unix.EXFULL) {
		// The kernel has created the veth pair, although it could not attach the pair to the bridge.
		return Port{}, errors.Join(ErrFull, host.LinkDel(pair))
	}
	if err != nil {
		return Port{}, fmt.Errorf("add a port to the bridge: %w", err)
	}
	// The port is isolated from the other containers before it can carry a packet.
	if err = errors.Join(host.LinkSetIsolated(pair, true), disableIPv6(pair.Name)); err == nil {
		err = host.LinkSetUp(pair)
	}
	if err == nil {
		err = nsthread.Run(func() error { return b.configure(inside, address) })
	}
	if err == nil {
		err = awaitForwarding(host, pair.Index)
	}
	if err != nil {
		err = fmt.Errorf("set up the link %s: %w", pair.Name, err)
	}
	return Port{address, pair.Index, b.index}, err
}

// addPair creates a veth pair that connects a container to the bridge, and picks the next free IP address for the
// container. Both ends of the pair are still down. The parameter inside is the container's network namespace.
func (b *Bridge) addPair(host *netlink.Handle, inside netns.NsHandle) (pair *netlink.Veth, address netip.Addr, err error) {
	for range maxPorts {
		address = upperAddress(b.gateway, firstTurn+turns.Add(1))
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MTU, attrs.MasterIndex = portName(address), b.mtu, b.index
		attrs.NumTxQueues, attrs.NumRxQueues = 1, 1 // by default the kernel allocates one for each CPU
		pair = netlink.NewVeth(attrs)
		// The MAC address is derived from the IP address. So if an IP address is reused, its old entry in the machine's
		// ARP cache is still correct.
		pair.PeerName, pair.PeerNamespace, pair.PeerHardwareAddr = innerName, netlink.NsFd(inside), append([]byte{0x02, 0x42}, address.AsSlice()...)
		if err = host.LinkAdd(pair); !errors.Is(err, unix.EEXIST) {
			break
		}
	}
	return pair, address, err
}

// upperAddress returns an address in the upper half of an IPv4 subnet. The parameter turn is an index into that half.
// The index wraps around, and skips the broadcast address. For example, in 10.0.0.0/24, index 0 gives 10.0.0.128, index
// 126 gives 10.0.0.254, and index 127 gives 10.0.0.128 again.
func upperAddress(subnet netip.Prefix, turn uint32) netip.Addr {
	half := uint32(1) << (31 - subnet.Bits())
	address := subnet.Masked().Addr().As4()
	binary.BigEndian.PutUint32(address[:], binary.BigEndian.Uint32(address[:])+half+turn%(half-1))
	return netip.AddrFrom4(address)
}

// configure enters the container's network namespace and sets up the interface there, with its IP address and a default
// route. It leaves the current thread in that namespace, so it must be called through nsthread.Run.
func (b *Bridge) configure(inside netns.NsHandle, address netip.Addr) error {
	if err := netns.Set(inside); err != nil {
		return err
	}
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer h.Close()
	link, err := h.LinkByName(innerName)
	if err != nil {
		return err
	}
	return errors.Join(disableIPv6(innerName),
		h.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: address.AsSlice(), Mask: net.CIDRMask(b.gateway.Bits(), 32)}}),
		h.LinkSetUp(link),
		h.RouteAdd(&netlink.Route{LinkIndex: link.Attrs().Index, Gw: b.gateway.Addr().AsSlice()}))
}

// awaitForwarding waits until a bridge port forwards packets. Both ends of the port's veth pair must be up already.
//
// The kernel enables a new port in the background. A packet that is sent too early is lost, which delays the program by
// a second. On current kernels, querying the link makes the kernel enable the port at once.
func awaitForwarding(host *netlink.Handle, port int) error {
	for end := time.Now().Add(forwardWithin); time.Now().Before(end); time.Sleep(time.Millisecond / 2) {
		link, err := host.LinkByIndex(port)
		if err != nil || link.Attrs().OperState == netlink.OperUp {
			return err
		}
	}
	return fmt.Errorf("it was not up after %s", forwardWithin)
}

// disableIPv6 switches IPv6 off for a link in the namespace of the calling thread.
func disableIPv6(link string) error {
	err := os.WriteFile("/proc/sys/net/ipv6/conf/"+link+"/disable_ipv6", []byte("1"), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the kernel has no IPv6
	}
	return err
}
