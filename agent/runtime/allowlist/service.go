// Package allowlist lets a container without a network reach the hosts on its task's allowlist.
//
// No network interface leads out of the container, so no packet can leave it. The agent opens two sockets inside the
// container's network namespace. One receives the container's DNS queries, and the other receives all its outgoing TCP
// connections. For each connection that the allowlist allows, the agent connects to the host from the machine's own
// namespace. If the agent, a socket or a firewall rule is missing, the task can reach no host at all.
//
// A task can have the agent add a header with a secret to its requests to certain hosts. The agent decrypts TLS only
// for those hosts, and this package calls such a connection "intercepted". The agent verifies the server's certificate,
// presents its own certificate to the program (see package authority), and adds the header to each request. The agent
// chooses the host only by the server name in the program's TLS handshake, so the secret can reach no other host.
package allowlist

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/armon/go-metrics"

	"ecs/agent/runtime/allowlist/authority"
	"ecs/internal/task"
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
		var index uint64
		if dials, ok := ctx.Value(dialCountKey{}).(*atomic.Uint64); ok {
			// Each UDP dial goes to the next name server. A TCP dial goes to the server of the last UDP dial, because
			// it repeats a query whose response was too long for UDP.
			if network == "udp" {
				dials.Add(1)
			}
			index = dials.Load() - 1
		}
		return new(net.Dialer).DialContext(ctx, network, servers[index%uint64(len(servers))].String())
	}}
}

type dialCountKey struct{}

// lookupContext returns the context for one DNS lookup. The context counts the lookup's UDP dials, so that the resolver
// from NewResolver can send each retry to the next name server.
func lookupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithValue(ctx, dialCountKey{}, new(atomic.Uint64)), lookupTimeout)
}

// Config holds what a Service needs.
type Config struct {
	Resolver Resolver
	// Hostname is the host name of the containers. It resolves to 127.0.0.1.
	Hostname string
	// Refusal returns why the node's own network rules keep tasks from an address, or "" if they do not. These rules
	// apply in addition to each task's allowlist. Refusal is called right before each dial.
	Refusal func(netip.Addr) task.HostRefusal
	// Roots holds the root certificates for verifying an HTTPS server before the agent adds a task's secret headers to
	// requests for that server. It is nil if this node is configured not to add headers.
	Roots   *authority.Roots
	Metrics *metrics.Metrics // Metrics counts how often tasks are refused a host or fail to reach one. It may be nil.
}

// Service creates a Proxy for each task that has an allowlist. It holds the configuration, limits and buffers that all
// those proxies on a node share. It is safe for concurrent use.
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

// roots returns the root certificates with which the agent verifies an HTTPS server before it sends that server a
// task's secret headers.
func (s *Service) roots() *x509.CertPool {
	if s.cfg.Roots == nil {
		// This node is configured not to add secret headers, but a task that started before the agent's last restart
		// may still ask for them. No server passes verification against an empty pool, so no secret is sent.
		return x509.NewCertPool()
	}
	return s.cfg.Roots.Pool()
}

// dialTCP connects to an address. It avoids d.DialTCP, which binds the socket to a source port before it connects. The
// kernel cannot share a bound port with connections to other hosts, so the machine would run out of ports sooner.
func dialTCP(ctx context.Context, d *net.Dialer, to netip.AddrPort) (*net.TCPConn, error) {
	conn, err := d.DialContext(ctx, "tcp4", to.String())
	tcp, _ := conn.(*net.TCPConn)
	return tcp, err
}
