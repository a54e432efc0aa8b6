package allowlist

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"ecs/internal/hostlist"
	"ecs/internal/task"
	"ecs/internal/wait"
)

const (
	// drainTimeout is how long the proxy keeps sending a program's last data after the program has ended.
	drainTimeout = 2 * time.Second
	// closeCheckInterval is how often the proxy checks whether the program's connection has been closed. The proxy
	// would otherwise miss the close while it is blocked writing to a host that does not read.
	closeCheckInterval = flushTimeoutAfterClose / 2
	// minSaveInterval is the minimum time between two writes of the list of refused hosts to the disk.
	minSaveInterval = time.Second
)

var errNoAuthority = errors.New("the task has no certificate authority")

// Proxy enforces the allowlist for one attempt (one run of a task). It answers the container's DNS queries and forwards
// its TCP connections. It is safe for concurrent use.
type Proxy struct {
	sockets *Sockets
	policy  *policy
	// headers holds the secret HTTP headers that the proxy adds to the task's requests. It is nil if the task does not
	// use this feature.
	headers     *headerTable
	dialer      *dialer
	nameServer  *nameServer
	connections share

	stop    context.CancelFunc
	running sync.WaitGroup // running counts all goroutines of the proxy.
	// sending counts the goroutine that accepts connections, and each connection that may still have data to send to
	// its host. Drain waits until the count is zero.
	sending sync.WaitGroup

	saving sync.Mutex
	// save stores the proxy's state. Close sets save to nil, so that nothing is stored afterwards.
	save func(State) error
}

// Serve starts the proxy for one attempt. The caller must close the proxy. The proxy calls save with the state that
// must survive a restart of the agent.
//
// If sockets is nil, as on a node that gives tasks no network access, the proxy handles no traffic and only keeps the
// task's allowlist.
func (s *Service) Serve(sockets *Sockets, owner string, state State, save func(State) error) *Proxy {
	ctx, stop := context.WithCancel(context.Background())
	policy := newPolicy(state, s.cfg.Metrics)
	dnsCache := newDNSCache(&s.cfg, policy)
	p := &Proxy{
		sockets:     sockets,
		policy:      policy,
		stop:        stop,
		save:        save,
		connections: share{pool: s.pools.connections, owner: owner},
		dialer: &dialer{
			service:       s,
			owner:         owner,
			steps:         rate.NewLimiter(parseStepRate, maxConnections),
			responseSteps: rate.NewLimiter(5*parseStepRate, parseStepRate),
			handshakes:    rate.NewLimiter(handshakeRate, handshakeBurst),
			policy:        policy,
			dnsCache:      dnsCache,
			largeBuffers:  share{pool: s.pools.largeBuffers, owner: owner},
		},
		nameServer: &nameServer{
			dnsCache: dnsCache,
			policy:   policy,
			lookups:  share{pool: s.pools.lookups, owner: owner},
			limiter:  rate.NewLimiter(queryRate, 2*maxConnections),
		},
	}
	if state.AddsHeaders {
		p.headers = newHeaderTable(state.HeaderHosts)
	}
	if sockets == nil {
		return p
	}
	p.sending.Add(1)
	p.running.Go(func() {
		defer p.sending.Done()
		p.accept(ctx)
	})
	p.running.Go(func() { p.nameServer.serveDatagrams(ctx, sockets.queries) })
	p.running.Go(func() {
		defer sockets.Close()
		p.saveRefusals(ctx)
	})
	return p
}

// accept accepts and serves connections until ctx ends. Once Drain has been called, accept returns as soon as no more
// connections are waiting to be accepted.
func (p *Proxy) accept(ctx context.Context) {
	l := p.sockets.connections
	limiter := rate.NewLimiter(connectionRate, maxConnections)
	for draining := false; (!draining || queued(l) > 0) && limiter.Wait(ctx) == nil; {
		programConn, err := l.AcceptTCP()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			draining = l.SetDeadline(time.Time{}) == nil
		}
		if err != nil {
			// Accept is retried after any error, because the agent may be out of file descriptors only briefly.
			continue
		}
		to := programConn.LocalAddr().(*net.TCPAddr).AddrPort()
		to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
		if !p.connections.take() {
			_ = p.policy.refuse(target{p.dialer.dnsCache.nameOf(to), to}.String(), task.HostTooManyConnections)
			programConn.Close()
			continue
		}
		p.sending.Add(1)
		p.running.Go(func() {
			defer p.connections.release()
			p.serve(ctx, programConn, to)
		})
	}
}

// serve handles a connection that the task's program has made to the given address. It returns when the connection has
// ended.
func (p *Proxy) serve(ctx context.Context, programConn *net.TCPConn, to netip.AddrPort) {
	sent := sync.OnceFunc(p.sending.Done)
	defer sent()
	defer programConn.Close()
	defer context.AfterFunc(ctx, func() { programConn.Close() })()
	if to == listenAddr {
		p.nameServer.serveStream(ctx, programConn)
		return
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	c := connection{
		dialer:      p.dialer,
		connections: &p.connections,
		headers:     p.headers,
		programConn: &side{TCPConn: programConn, isWebPort: hostlist.IsWebPort(to.Port())},
		to:          to,
		throttle:    func(steps int) error { return p.dialer.throttle(ctx, steps) },
	}
	unwatch := watch(closeCheckInterval, c.programConn.isClosed, giveUp)
	err := c.send(ctx)
	unwatch()
	if c.upstream != nil {
		c.upstream.endSending(err)
		sent()
		c.upstream.finish(err)
	}
}

// saveRefusals saves the proxy's state whenever the proxy has refused a host, until ctx ends. It ignores errors. At
// worst, the latest entries in the list of refused hosts are lost if the agent restarts.
func (p *Proxy) saveRefusals(ctx context.Context) {
	for wait.Signal(ctx, p.policy.unsaved) == nil {
		_ = p.saveState()
		_ = wait.Sleep(ctx, minSaveInterval)
	}
	if len(p.policy.unsaved) > 0 {
		_ = p.saveState()
	}
}

func (p *Proxy) saveState() error {
	p.saving.Lock()
	defer p.saving.Unlock()
	if p.save == nil {
		return errors.New("the agent no longer serves the container")
	}
	state := p.policy.state()
	if p.headers != nil {
		state.AddsHeaders = true
		state.HeaderHosts = p.headers.hosts()
	}
	return p.save(state)
}

// SetHosts replaces the allowlist if version is newer, and resets the connections that the new allowlist forbids. It
// then saves the proxy's state.
func (p *Proxy) SetHosts(version uint64, allowed []string) error {
	p.policy.replace(version, hostlist.Stored(allowed))
	return p.saveState()
}

// SetHeaders replaces the headers that the proxy adds to the task's requests. The new headers apply from the next
// request on.
func (p *Proxy) SetHeaders(h *task.Headers) error {
	if p.headers == nil {
		return errNoAuthority
	}
	if err := p.headers.replace(h); err != nil {
		return err
	}
	return p.saveState()
}

// Trust returns the certificates that the task's programs must trust, in PEM format. The first result is the
// certificate of the task's own CA, which the proxy uses to intercept HTTPS connections. The second result holds the
// node's root certificates. Trust fails until SetHeaders has supplied the CA's key.
func (p *Proxy) Trust() (authority, roots []byte, _ error) {
	if p.headers == nil {
		return nil, nil, errNoAuthority
	}
	_, ca := p.headers.of("")
	if ca == nil || p.dialer.service.cfg.Roots == nil {
		return nil, nil, errors.New(
			"the node lacks the task's key or the roots of public authorities, and so cannot add headers")
	}
	return ca.PEM(), p.dialer.service.cfg.Roots.PEM, nil
}

// Hosts returns the current allowlist and its version.
func (p *Proxy) Hosts() (version uint64, allowed []string) {
	s := p.policy.state()
	return s.Version, s.Allowed
}

// RefusedHosts returns the hosts that were refused or could not be reached, with the most recent one last.
func (p *Proxy) RefusedHosts() (hosts []task.RefusedHost) {
	for _, r := range p.policy.refusedHosts() {
		hosts = append(hosts, task.RefusedHost(r))
	}
	return hosts
}

// Drain forwards the data that the program sent just before it ended, and then closes all connections. It waits for at
// most drainTimeout. Drain also serves the connections that are still waiting to be accepted, because a program may
// connect, send and exit before the proxy accepts the connection.
func (p *Proxy) Drain() {
	defer p.stop()
	if p.sockets != nil && p.sockets.connections.SetDeadline(time.Unix(1, 0)) == nil {
		defer time.AfterFunc(drainTimeout, p.stop).Stop()
		p.sending.Wait()
	}
}

// Close ends all connections and closes the sockets. The proxy saves nothing after Close has returned.
func (p *Proxy) Close() {
	p.stop()
	p.running.Wait()
	p.saving.Lock()
	defer p.saving.Unlock()
	p.save = nil
}
