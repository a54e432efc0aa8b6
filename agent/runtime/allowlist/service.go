// Package allowlist lets a container without a network reach the hosts on its task's allowlist.
//
// No network link leads out of the container, so no packet can leave it. The agent opens two sockets inside the
// container's network namespace, which receive the container's DNS queries and all its TCP connections. For each
// connection that the allowlist allows, the agent connects to the host from the machine's own namespace. If a socket, a
// firewall rule or the agent is missing, the task reaches nothing.
//
// The agent decrypts TLS only for the hosts whose requests get a header with a secret. Such a connection is called
// intercepted. The agent verifies the server, presents a certificate from package authority to the program, and
// forwards each request with the header added. Only the server name in the program's handshake chooses the host, so the
// secret reaches no other host.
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

// NewResolver returns a resolver that asks the given name servers in order. If servers is empty, the resolver asks the
// machine's name servers.
func NewResolver(servers []netip.AddrPort) Resolver {
	if len(servers) == 0 {
		return net.DefaultResolver
	}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		var try uint64
		if tries, ok := ctx.Value(triesKey{}).(*atomic.Uint64); ok {
			// Only a try over UDP moves on to the next server. A try over TCP repeats a query whose response was too
			// long for UDP, so it must go to the same server.
			if network == "udp" {
				tries.Add(1)
			}
			try = tries.Load() - 1
		}
		return new(net.Dialer).DialContext(ctx, network, servers[try%uint64(len(servers))].String())
	}}
}

type triesKey struct{}

// lookupContext returns the context for one lookup. The context counts the lookup's tries, so that each try goes to the
// next name server.
func lookupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, triesKey{}, new(atomic.Uint64)), lookupTimeout)
}

// Config holds what a Service needs.
type Config struct {
	Resolver Resolver
	// Hostname is the host name of the containers. It resolves to 127.0.0.1.
	Hostname string
	// Permits reports whether the node lets tasks reach an address at all. It is called right before each dial.
	Permits func(netip.Addr) bool
	Roots   *authority.Roots // Roots is nil if the node adds no headers.
	Metrics *metrics.Metrics // Metrics may be nil, in which case refusals are not counted.
}

// Service is what the proxies of one node share. It is safe for concurrent use.
type Service struct {
	cfg      Config
	pools    pools
	limiters ownerLimiters
	buffers  buffers
	dial     func(context.Context, *net.Dialer, netip.AddrPort) (*net.TCPConn, error)
}

// NewService returns a Service whose limits suit this machine.
func NewService(cfg Config) *Service {
	return &Service{cfg: cfg, pools: poolsOfMachine(), limiters: newOwnerLimiters(), dial: dialTCP}
}

// roots returns the root certificates with which the agent verifies servers.
func (s *Service) roots() *x509.CertPool {
	if s.cfg.Roots == nil {
		// An adopted task may still have added headers although the node no longer offers them. The empty pool trusts
		// no server.
		return x509.NewCertPool()
	}
	return s.cfg.Roots.Pool()
}

// dialTCP connects to an address. It does not use d.DialTCP, because that method binds the socket first. The source
// port of a bound socket is unavailable for connections to all other hosts.
func dialTCP(ctx context.Context, d *net.Dialer, to netip.AddrPort) (*net.TCPConn, error) {
	conn, err := d.DialContext(ctx, "tcp4", to.String())
	tcp, _ := conn.(*net.TCPConn)
	return tcp, err
}
