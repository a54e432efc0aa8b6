package machines

import (
	"context"
	"fmt"
	"net"
)

// HostGreeting is the line with which a host of AddHost answers.
const HostGreeting = "a database of the company"

// Range is the range of the machines' network: see gcefake.Network.
func (c *Cloud) Range() string { return c.network.Address(0) + "/24" }

// AddHost adds another host of the company to the network, and returns its address. It answers each
// connection to TCP port 5432 with HostGreeting. No firewall rule protects it.
func (c *Cloud) AddHost(ctx context.Context) (address string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if firstHost+len(c.hosts) > lastHost {
		return "", fmt.Errorf("the network has addresses for %d other hosts only", len(c.hosts))
	}
	address = c.network.Address(firstHost + len(c.hosts))
	if err := c.network.GiveHost(ctx, address); err != nil {
		return "", err
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(address, "5432"))
	if err != nil {
		return "", fmt.Errorf("listen as another host: %w", err)
	}
	c.hosts = append(c.hosts, listener)
	c.serving.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return // Close has ended it.
			}
			fmt.Fprintln(conn, HostGreeting)
			conn.Close()
		}
	})
	return address, nil
}
