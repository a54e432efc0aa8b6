//go:build engine || full

package egress

import (
	"errors"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/nsthread"
	"ecs/internal/netguard"
	"ecs/internal/task"
)

// The guard is only asked, in a namespace that plays the machine. Nothing is sent.
func TestGuardKeepsListsAwayFromTheMachineAndItsNetworks(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can make network namespaces")
	}
	const never = "127.0.0.1 0.0.0.0 169.254.169.254 168.63.129.16 224.0.0.1 10.1.0.5 11.0.0.5 13.0.0.1 172.20.3.4 2600::1 "
	check := func(deny []string, private, permitted, refused string) {
		policy, err := netguard.ParsePolicy(nil, deny, strings.Fields(private))
		if err != nil {
			t.Error(err)
		}
		g := &Guard{Policy: policy}
		for _, own := range []string{"127.0.0.1", "10.1.0.5"} {
			if got := g.Refusal(netip.MustParseAddr(own)); got != task.HostLocal {
				t.Errorf("got %q for the machine's own address %s", got, own)
			}
		}
		for want, all := range map[bool]string{true: permitted, false: never + refused} {
			for text := range strings.FieldsSeq(all) {
				if got := g.Refusal(netip.MustParseAddr(text)) == ""; got != want {
					t.Errorf("deny %q, private %q: %s is permitted: %v", deny, private, text, !want)
				}
			}
		}
	}
	err := nsthread.Run(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		for name, text := range map[string]string{"eth0": "10.1.0.5/24", "eth1": "11.0.0.5/24", "ecs-1": "172.20.0.1/16"} {
			link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, Flags: net.FlagUp}}
			address, _ := netlink.ParseAddr(text)
			err = errors.Join(err, netlink.LinkAdd(link), netlink.AddrAdd(link, address))
		}
		balanced := &netlink.Route{Table: unix.RT_TABLE_LOCAL, Type: unix.RTN_LOCAL, Scope: unix.RT_SCOPE_HOST, LinkIndex: 1, Dst: netlink.NewIPNet(net.IP{13, 0, 0, 1})}
		err = errors.Join(err, netlink.RouteAdd(balanced))
		check(nil, "", "12.0.0.1", "11.0.0.6 10.1.0.6 10.2.0.1 100.64.0.1")
		check(nil, "0.0.0.0/0", "10.2.0.1", "10.1.0.6")
		check(nil, "10.1.0.4/30 172.20.3.4/32 169.254.169.254/32 127.0.0.1/32", "10.1.0.6", "10.1.0.8")
		check([]string{"10.0.0.0/8", "11.0.0.0/8"}, "10.0.0.0/8 10.9.0.0/24", "10.9.0.1 12.0.0.1", "10.2.0.1 11.0.0.6")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
