package internet

import (
	"errors"
	"fmt"
	"net/netip"
	"runtime"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	// linkPrefix begins the name of this machine's end of the link. Agents must not take it for a link to a container.
	linkPrefix = "ecsnet"
	innerLink  = "eth0"
)

// Do calls f inside the namespace. The sockets and processes that f creates stay there.
func (in *Internet) Do(f func() error) error {
	return onOwnThread(func() error {
		if err := netns.Set(in.namespace); err != nil {
			return fmt.Errorf("enter the network namespace: %w", err)
		}
		return f()
	})
}

// onOwnThread lets f change the network namespace of its thread. The thread returns afterwards instead of ending,
// because its end would kill the processes that it has started earlier with Pdeathsig.
func onOwnThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := netns.Get()
		if err == nil {
			err = f()
			if netns.Set(home) == nil {
				runtime.UnlockOSThread()
			}
			home.Close()
		}
		done <- err
	}()
	return <-done
}

func (in *Internet) makeNamespace() error {
	return onOwnThread(func() (err error) {
		if in.namespace, err = netns.New(); err != nil {
			return fmt.Errorf("make a network namespace, which needs root: %w", err)
		}
		in.closers = append(in.closers, in.namespace.Close)
		return configure("lo")
	})
}

// connect joins the namespace to this machine. The name of the link reserves the subnet with the same number.
func (in *Internet) connect() error {
	for n := 100; n <= 255; n++ {
		link := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: innerLink, PeerNamespace: netlink.NsFd(in.namespace)}
		link.Name = fmt.Sprint(linkPrefix, n)
		err := netlink.LinkAdd(link)
		if errors.Is(err, unix.EEXIST) {
			continue
		}
		if err != nil {
			return fmt.Errorf("add the link %s: %w", link.Name, err)
		}
		in.closers = append(in.closers, func() error { return netlink.LinkDel(link) })
		return in.assignAddresses(link.Name, n)
	}
	return errors.New("all subnets are in use")
}

func (in *Internet) assignAddresses(link string, subnet int) error {
	v4 := func(host int) netip.Prefix {
		return netip.MustParsePrefix(fmt.Sprintf("198.18.%d.%d/24", subnet, host))
	}
	v6 := func(host int) netip.Prefix {
		return netip.MustParsePrefix(fmt.Sprintf("2001:db8:%d::%d/64", subnet, host))
	}
	in.Subnet, in.Addr, in.OtherAddr, in.NameServer = v4(0), v4(2).Addr(), v4(3).Addr(), netip.AddrPortFrom(v4(53).Addr(), 53)
	inner := []netip.Prefix{v4(2), v4(3), v4(53)}
	if configure(link, v6(1)) == nil {
		in.Addr6, inner = v6(2).Addr(), append(inner, v6(2))
	}
	return errors.Join(configure(link, v4(1)), in.Do(func() error { return configure(innerLink, inner...) }))
}

// configure gives a link its addresses and sets it up.
func configure(name string, addresses ...netip.Prefix) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find the link %s: %w", name, err)
	}
	for _, p := range addresses {
		address, _ := netlink.ParseAddr(p.String()) // a prefix is valid
		address.Flags = unix.IFA_F_NODAD            // otherwise IPv6 would work only after a second
		if err := netlink.AddrAdd(link, address); err != nil {
			return fmt.Errorf("add %s to %s: %w", p, name, err)
		}
	}
	return netlink.LinkSetUp(link)
}
