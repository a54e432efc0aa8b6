package cluster

import (
	"context"
	"net"
	"net/url"
	"time"
)

// answeredHere reports whether this machine itself has the address of a URL, and returns the
// address. Behind a passthrough load balancer, as on Google Cloud, a machine has the load
// balancer's address too, so its own requests never leave it. Loopback addresses don't count.
func answeredHere(ctx context.Context, endpoint string) (addr string, here bool) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return "", false
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	found, err := net.DefaultResolver.LookupIPAddr(ctx, u.Hostname())
	if err != nil {
		return "", false
	}
	for _, a := range found {
		if a.IP.IsLoopback() || a.IP.IsUnspecified() {
			continue
		}
		// The kernel binds only to addresses that it delivers to this machine, also those that
		// are on no interface. Nothing is sent.
		if l, err := net.ListenUDP("udp", &net.UDPAddr{IP: a.IP, Zone: a.Zone}); err == nil {
			_ = l.Close() // it was never used
			return a.IP.String(), true
		}
	}
	return "", false
}
