//go:build engine || full

package egress

import (
	"errors"
	"net"
	"os"
	"runtime"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// A port that the kernel has not enabled yet would lose a program's first packet.
func TestPortsForwardAtOnce(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	runtime.LockOSThread() // the thread and its namespace end with the test
	own, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "ecs-test"}}
	if err := errors.Join(netlink.LinkAdd(link), netlink.LinkSetUp(link),
		netlink.AddrAdd(link, &netlink.Addr{IPNet: &net.IPNet{IP: net.IPv4(10, 9, 0, 1), Mask: net.CIDRMask(16, 32)}})); err != nil {
		t.Fatal(err)
	}
	b, err := OpenBridge(link.Name)
	if err != nil {
		t.Fatal(err)
	}
	for range 40 {
		var inside netns.NsHandle
		if err := elsewhere(func() (err error) { inside, err = netns.New(); return err }); err != nil {
			t.Fatal(err)
		}
		defer inside.Close() // not earlier, so that no port disappears while portState lists them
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

// portState lists all ports, because a question about one link would make the kernel enable it.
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
