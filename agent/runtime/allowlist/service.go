// Package allowlist lets a container without a network reach the hosts on its task's list.
//
// No link leads out of the container, so no packet can leave it. The agent opens two sockets inside its
// network namespace. They receive its DNS queries and all its TCP connections, and the agent makes those that the
// list allows from the machine's own namespace. If a socket, a rule or the agent is missing, the task reaches nothing.
//
// The agent does not look into TLS, except for the hosts to whose requests a secret is added. There it verifies the server,
// shows the program a certificate of package authority, and passes on each request with the header. The server name in the
// program's handshake alone chooses the host, so the secret reaches no other one.
package allowlist

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/armon/go-metrics"

	"ecs/agent/runtime/allowlist/authority"
)

// Resolver looks up names. It is implemented by *net.Resolver.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
	LookupMX(ctx context.Context, name string) ([]*net.MX, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
	LookupTXT(ctx context.Context, name string) ([]string, error)
}

// NewResolver returns a resolver that asks these servers in their order, or those of the machine if there are none.
func NewResolver(servers []netip.AddrPort) Resolver {
	if len(servers) == 0 {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var try uint64
		if tries, ok := ctx.Value(triesKey{}).(*atomic.Uint64); ok {
			if network == "udp" { // TCP repeats a query whose answer was too long, at the same server
				tries.Add(1)
			}
			try = tries.Load() - 1
		}
		return new(net.Dialer).DialContext(ctx, network, servers[try%uint64(len(servers))].String())
	}}
}

type triesKey struct{}

// lookupContext returns the context for one lookup. It counts the tries, so that each goes to the next server.
func lookupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, triesKey{}, new(atomic.Uint64)), lookupTimeout)
}

// Config holds what a Service needs.
type Config struct {
	Resolver Resolver
	Hostname string // of the containers
	// Permits reports whether any task may reach an address. It is asked right before each connection.
	Permits func(netip.Addr) bool
	Roots   *authority.Roots // nil if the node adds no headers
	Metrics *metrics.Metrics // may be nil
}

// Service is what the proxies of one node share. It is safe for concurrent use.
type Service struct {
	cfg     Config
	pools   pools
	paces   ownerPaces
	buffers buffers
	dial    func(context.Context, *net.Dialer, netip.AddrPort) (*net.TCPConn, error)
}

// NewService returns a Service whose limits suit this machine.
func NewService(cfg Config) *Service {
	return &Service{cfg: cfg, pools: poolsOfMachine(), paces: newOwnerPaces(), dial: dialTCP}
}

// roots returns the authorities with which servers are verified.
func (s *Service) roots() *x509.CertPool {
	if s.cfg.Roots == nil { // an adopted task may need them although the node no longer offers headers
		return x509.NewCertPool()
	}
	return s.cfg.Roots.Pool()
}

// dialTCP does not use d.DialTCP, which binds the socket first and so takes its port away from all other hosts.
func dialTCP(ctx context.Context, d *net.Dialer, to netip.AddrPort) (*net.TCPConn, error) {
	conn, err := d.DialContext(ctx, "tcp4", to.String())
	tcp, _ := conn.(*net.TCPConn)
	return tcp, err
}
