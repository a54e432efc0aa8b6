package allowlist

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"ecs/agent/runtime/nsthread"
)

// These addresses must be the same in every release. After a restart or an upgrade, the agent takes over running
// containers that were set up with them.
var (
	// listenAddr is the address of the agent's two sockets in the container. The UDP socket receives DNS queries, which
	// programs send to this address by default. The TCP listener receives all outgoing connections. It also uses port
	// 53, so that the agent occupies no other port in the container.
	listenAddr = netip.MustParseAddrPort("127.0.0.1:53")
	// taskAddress is the source address of a task's connections. The container needs an address besides 127.0.0.1, or
	// else getaddrinfo may assume that IPv4 is unavailable. RFC 7335 reserves 192.0.0.2 for use inside a host.
	taskAddress = netip.MustParseAddr("192.0.0.2")
)

// loopback is the loopback interface, which has the index 1 in every network namespace.
var loopback = &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1, Name: "lo"}}

// Sockets holds the agent's DNS socket and TCP listener in the network namespace of a container. The kernel keeps that
// namespace alive until both sockets are closed.
type Sockets struct {
	queries     *net.UDPConn
	connections *net.TCPListener
}

// Close closes both sockets. It is idempotent.
func (s *Sockets) Close() {
	s.queries.Close()
	s.connections.Close()
}

// Open prepares the network namespace of a process, and returns the agent's sockets in that namespace. It must be
// called before any program of the task runs in the namespace.
func Open(pid int) (*Sockets, error) { return openIn(pid, redirect) }

// Reopen is like Open, but for use after a restart of the agent. The namespace is already prepared, so Reopen only
// opens new sockets in it.
func Reopen(pid int) (*Sockets, error) { return openIn(pid, func() error { return nil }) }

func openIn(pid int, prepare func() error) (s *Sockets, err error) {
	inside, err := netns.GetFromPid(pid)
	if err != nil {
		return nil, fmt.Errorf("open the container's network namespace: %w", err)
	}
	defer inside.Close()
	err = nsthread.Run(func() (err error) {
		err = enter(inside)
		if err == nil {
			err = prepare()
		}
		if err == nil {
			s, err = listen()
		}
		return err
	})
	return s, err
}

// enter moves the calling thread into a container's network namespace. It refuses the machine's own namespace, because
// redirecting all connections there would cut the machine off from the network.
func enter(inside netns.NsHandle) error {
	home, err := netns.Get()
	if err != nil {
		return err
	}
	defer home.Close()
	if home.Equal(inside) {
		return errors.New("the container has no network namespace of its own")
	}
	return netns.Set(inside)
}

// Probe returns an error if this machine can't enforce allowlists. To find out, Probe creates an empty network
// namespace and checks that a connection made in it is redirected to the agent's listener.
func Probe() error {
	if os.Geteuid() != 0 {
		return errors.New("the agent does not run as root")
	}
	return nsthread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("make a network namespace: %w", err)
		}
		if err := redirect(); err != nil {
			return err
		}
		s, err := listen()
		if err != nil {
			return err
		}
		defer s.Close()
		// Only this thread is in the new network namespace, so this thread must create the socket. Go does that when it
		// dials a single IP address. For a host name, it might dial from other goroutines, which run on other threads.
		conn, err := net.DialTimeout("tcp4", "192.0.2.1:443", 5*time.Second)
		if err != nil {
			return fmt.Errorf("the kernel does not redirect connections: %w", err)
		}
		return conn.Close()
	})
}

// redirect configures the calling thread's network namespace so that packets to any IPv4 address stay inside it.
// Outgoing TCP connections are redirected to the agent's listener at listenAddr.
func redirect() error {
	h, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("open a netlink socket: %w", err)
	}
	defer h.Close()
	links, err := h.LinkList()
	if err != nil {
		return fmt.Errorf("list the container's links: %w", err)
	}
	for _, link := range links {
		// The container must have no active interface besides loopback. Interfaces that are down are allowed. They
		// carry no traffic, and some kernel modules for tunnels add one to every namespace.
		if a := link.Attrs(); a.Index != loopback.Index && a.Flags&net.FlagUp != 0 {
			return fmt.Errorf("the container has the link %s, over which it could bypass its allowlist", a.Name)
		}
	}
	link, err := addLink(h)
	if err != nil {
		return fmt.Errorf("add the container's link: %w", err)
	}
	err = errors.Join(
		h.LinkSetUp(loopback),
		h.AddrAdd(link, &netlink.Addr{IPNet: netlink.NewIPNet(taskAddress.AsSlice())}),
		h.RouteAdd(&netlink.Route{
			Type:      unix.RTN_LOCAL,
			Scope:     unix.RT_SCOPE_HOST,
			LinkIndex: link.Attrs().Index,
			Dst:       &net.IPNet{IP: net.IPv4zero, Mask: net.CIDRMask(0, 32)},
			Src:       taskAddress.AsSlice(),
		}),
	)
	if err != nil {
		return fmt.Errorf("route the container's packets to its loopback interface: %w", err)
	}
	if err := addRules(); err != nil {
		return fmt.Errorf(
			"add the container's rules, which need Linux 5.9 with the modules nft_tproxy and nft_reject_ipv4: %w", err)
	}
	return nil
}

// addLink adds and returns a network interface for the container's address, taskAddress. Without this interface,
// browsers and other programs would believe that they are offline. The interface carries no traffic, because the
// routing table treats every destination as local and sends all packets over loopback.
//
// The new interface is a veth pair with both ends in the container's namespace, so it leads nowhere. The type "dummy"
// would work too, but some kernels lack it. Most kernels have veth, because Docker's networks need it. Without veth,
// addLink returns the loopback interface.
func addLink(h *netlink.Handle) (netlink.Link, error) {
	// An MTU below 1280 bytes turns IPv6 off. With IPv6 on, the interface would get a link-local address a second
	// later. Chromium aborts its requests when it sees such an address change.
	const tooSmallForIPv6 = 1279
	pair := &netlink.Veth{
		LinkAttrs: netlink.LinkAttrs{Name: "eth0", MTU: tooSmallForIPv6, Flags: net.FlagUp},
		PeerName:  "peer0",
	}
	err := h.LinkAdd(pair)
	switch {
	case errors.Is(err, unix.EOPNOTSUPP):
		return loopback, nil
	case err != nil:
		return nil, err
	}
	return pair, h.LinkSetUp(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: pair.PeerName}})
}

// addRules adds the following nftables rules, which disappear together with the namespace:
//
//	ip daddr 127.0.0.0/8 accept
//	ip daddr 192.0.0.2 accept
//	meta l4proto tcp tproxy to 127.0.0.1:53 accept
//	reject
//
// The first two rules let the container reach its own addresses, loopback and taskAddress. The third redirects all
// other TCP connections to listenAddr. It uses tproxy because NAT would take entries in the connection tracking table,
// which the whole machine shares. Without the last rule, the container's own network stack would answer a ping or other
// packet to any address.
func addRules() error {
	const (
		destination     = 16 // This is the offset of the destination address in the IPv4 header.
		portUnreachable = 3  // This is the ICMP code for "port unreachable".
	)
	accept := &expr.Verdict{Kind: expr.VerdictAccept}
	acceptTo := func(prefix ...byte) []expr.Any {
		return []expr.Any{
			&expr.Payload{
				DestRegister: 1,
				Base:         expr.PayloadBaseNetworkHeader,
				Offset:       destination,
				Len:          uint32(len(prefix)),
			},
			&expr.Cmp{Register: 1, Data: prefix},
			accept,
		}
	}
	var c nftables.Conn
	table := c.AddTable(&nftables.Table{Name: "ecs", Family: nftables.TableFamilyIPv4})
	chain := c.AddChain(&nftables.Chain{
		Name:     "hosts",
		Table:    table,
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookPrerouting,
		Priority: nftables.ChainPriorityMangle,
	})
	for _, rule := range [][]expr.Any{
		acceptTo(127),
		acceptTo(taskAddress.AsSlice()...),
		{
			&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
			&expr.Cmp{Register: 1, Data: []byte{unix.IPPROTO_TCP}},
			&expr.Immediate{Register: 1, Data: listenAddr.Addr().AsSlice()},
			&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, listenAddr.Port())},
			&expr.TProxy{Family: unix.NFPROTO_IPV4, RegAddr: 1, RegPort: 2},
			accept,
		},
		{&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: portUnreachable}},
	} {
		c.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rule})
	}
	return c.Flush()
}

// listen opens the DNS socket and the TCP listener in the calling thread's network namespace. The listener has the
// option IP_TRANSPARENT, so the local address of each accepted connection is the address that the program dialed.
func listen() (*Sockets, error) {
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		// Accepted sockets inherit these options from the listener.
		return control(raw, func(fd int) error {
			return errors.Join(unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1), setOptions(fd, false))
		})
	}}
	config.SetMultipathTCP(false)
	l, err := config.Listen(context.Background(), "tcp4", listenAddr.String())
	if err != nil {
		return nil, err
	}
	s := &Sockets{connections: l.(*net.TCPListener)}
	// The listen backlog is made shorter than Go's default, because each waiting connection buffers data in memory.
	err = onSocket(s.connections, func(fd int) error { return unix.Listen(fd, maxConnections/2) })
	if err == nil {
		s.queries, err = net.ListenUDP("udp4", net.UDPAddrFromAddrPort(listenAddr))
	}
	if err != nil {
		l.Close()
		return nil, err
	}
	// The receive buffer is enlarged, because a program may send a thousand DNS queries at once. A failure to enlarge
	// it is ignored, because the program then only has to repeat the lost queries.
	_ = onSocket(s.queries, func(fd int) error { return setReceiveBuffer(fd, 1<<20) })
	return s, nil
}
