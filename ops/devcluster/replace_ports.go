package devcluster

import (
	"cmp"
	"net"
	"net/netip"
	"os"
	"slices"

	"ecs/internal/atomicfile"
	"ecs/internal/lazy"
)

// replaceUsedPorts gives the nodes that are not running other ports for those that other programs have taken. Clients
// know the HTTP ports, so these change only if the caller has named a new one.
func (c *cluster) replaceUsedPorts(o Options, running map[string]int) error {
	newHTTP := slices.Contains(o.Given, flagHTTPPort) && o.Flags[flagHTTPPort] != c.Flags[flagHTTPPort]
	nextHTTP, reserved := o.HTTPPort, c.ports()
	replaced := make(map[string]string) // new addresses by old ones
	replace := func(addr *string, port int) {
		replaced[*addr] = local(port)
		*addr = local(port)
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if running[n.Name] != 0 {
			continue
		}
		if n.Role == roleControl {
			if newHTTP {
				replace(&n.HTTP, nextHTTP)
				nextHTTP++
			}
			if err := checkPort(portOf(n.HTTP)); err != nil {
				return err
			}
		}
		for _, addr := range []*string{&n.Health, &n.RPC, &n.Raft, &n.Gossip, &n.Output, &n.Debug} {
			if *addr == "" || isFree(*addr) {
				continue
			}
			free, err := FreePorts(1, o.HTTPPort, reserved...)
			if err != nil {
				return err
			}
			o.say("%s: port %d is in use, so the node gets port %d", n.Name, portOf(*addr), free[0])
			reserved = append(reserved, free[0])
			replace(addr, free[0])
		}
	}
	if len(replaced) == 0 {
		return nil
	}
	if newHTTP && c.Flags != nil {
		c.Flags[flagHTTPPort] = o.Flags[flagHTTPPort]
	}
	if err := c.replaceAddresses(replaced); err != nil {
		return err
	}
	return c.save()
}

var localAddress = lazy.Regexp(`127\.0\.0\.1:[0-9]+`)

// replaceAddresses edits the nodes' settings instead of writing them anew, because the user may have changed them.
func (c *cluster) replaceAddresses(replaced map[string]string) error {
	for _, n := range c.Nodes {
		path := c.path(n.Name, configFile)
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		edited := localAddress().ReplaceAllStringFunc(string(text), func(addr string) string {
			return cmp.Or(replaced[addr], addr)
		})
		if err := atomicfile.Write(path, []byte(edited), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// isFree reports whether a node can listen on an address, with TCP and UDP.
func isFree(addr string) bool {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer tcp.Close()
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	udp.Close()
	return true
}

// portOf returns the port of an address in the cluster's record.
func portOf(addr string) int {
	parsed, _ := netip.ParseAddrPort(addr) // an invalid address has the port 0
	return int(parsed.Port())
}
