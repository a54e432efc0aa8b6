//go:build engine || full

package egress

import (
	"errors"
	"net"
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/nsthread"
)

// ownBridge moves the test into a new network namespace, and makes a bridge there with the address 10.9.0.1. The
// argument bits is the prefix length of the bridge's subnet.
func ownBridge(t *testing.T, bits int) *netlink.Bridge {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	runtime.LockOSThread() // The thread is never unlocked, so Go discards it, and its namespace, when the test ends.
	own, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { own.Close() })
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "ecs-test"}}
	if err := errors.Join(netlink.LinkAdd(link), netlink.LinkSetUp(link),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 9, 0, 1), Mask: net.CIDRMask(bits, 32)}})); err != nil {
		t.Fatal(err)
	}
	return link
}

func TestASmallSubnetHasLessRoom(t *testing.T) {
	if got := Capacity(ownBridge(t, 24).Name); got != 253 {
		t.Errorf("got room for %d containers, want 253", got)
	}
}

func TestABridgeIsFullWhenItsRoomIsUsed(t *testing.T) {
	bridge := ownBridge(t, 16)
	for i := range Capacity(bridge.Name) {
		attrs := netlink.NewLinkAttrs()
		attrs.Name, attrs.MasterIndex = "port"+strconv.Itoa(i), bridge.Index
		pair := netlink.NewVeth(attrs)
		pair.PeerName = "peer" + strconv.Itoa(i)
		if err := netlink.LinkAdd(pair); err != nil {
			t.Fatalf("port %d: %v", i+1, err)
		}
	}
	b, err := findBridge(bridge.Name)
	var inside netns.NsHandle
	if err = errors.Join(err, nsthread.Run(func() (err error) { inside, err = netns.New(); return err })); err != nil {
		t.Fatal(err)
	}
	defer inside.Close()
	if _, err := b.connect(inside); !errors.Is(err, ErrFull) {
		t.Fatalf("got %v, want %v", err, ErrFull)
	}
	if err := netlink.LinkDel(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "port0"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := b.connect(inside); err != nil {
		t.Errorf("with a free port: %v", err)
	}
}

// A bridge port must already forward packets when connect returns. Otherwise a program's first packet would be lost.
func TestPortsForwardAtOnce(t *testing.T) {
	b, err := OpenBridge(ownBridge(t, 16).Name)
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		var inside netns.NsHandle
		if err := nsthread.Run(func() (err error) { inside, err = netns.New(); return err }); err != nil {
			t.Fatal(err)
		}
		// All namespaces stay open until the test ends, so that no port disappears while portState lists the ports.
		defer inside.Close()
		port, err := b.connect(inside)
		if err != nil {
			t.Fatal(err)
		}
		const forwarding = 3 // BR_STATE_FORWARDING
		if state := portState(t, port.Index); state != forwarding {
			t.Errorf("the port of %s has the state %d, want %d", port.Address, state, forwarding)
		}
	}
}

// portState returns the state of a bridge port. It asks the kernel for all ports, because a query for just this one
// would make the kernel enable the port, and so change the result.
func portState(t *testing.T, port int) byte {
	request := nl.NewNetlinkRequest(unix.RTM_GETLINK, unix.NLM_F_DUMP)
	request.AddData(nl.NewIfInfomsg(unix.AF_BRIDGE))
	answers, err := request.Execute(unix.NETLINK_ROUTE, unix.RTM_NEWLINK)
	for _, answer := range answers {
		if int(nl.DeserializeIfInfomsg(answer).Index) != port {
			continue
		}
		attributes, _ := nl.ParseRouteAttrAsMap(answer[unix.SizeofIfInfomsg:])
		ofPort, _ := nl.ParseRouteAttrAsMap(attributes[unix.IFLA_PROTINFO|unix.NLA_F_NESTED].Value)
		return ofPort[unix.IFLA_BRPORT_STATE].Value[0]
	}
	t.Fatalf("the bridge has no port %d: %v", port, err)
	return 0
}
