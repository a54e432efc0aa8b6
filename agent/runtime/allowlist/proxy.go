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
	// drainTimeout is how long the last data of a program that has ended may take to leave.
	drainTimeout = 2 * time.Second
	// sendCheck is the interval at which a connection whose host may not be reading checks whether its program has given up.
	sendCheck = hostPatience / 2
	// savePause is the shortest time between two saves for new refusals.
	savePause = time.Second
)

var errNoAuthority = errors.New("the task has no certificate authority")

// Proxy serves one attempt. It is safe for concurrent use.
type Proxy struct {
	sockets     *Sockets
	policy      *policy
	headers     *headerTable // nil unless State.AddsHeaders
	dialer      *dialer
	nameServer  *nameServer
	connections share

	stop    context.CancelFunc
	running sync.WaitGroup // all goroutines
	sending sync.WaitGroup // the loop that accepts, and the connections whose program may still send

	saving sync.Mutex
	save   func(State) error // nil after Close
}

// Serve starts the proxy of an attempt, which the caller must close. If sockets is nil, the proxy only keeps the
// state. save stores the state for the agent's next process.
func (s *Service) Serve(sockets *Sockets, owner string, state State, save func(State) error) *Proxy {
	ctx, stop := context.WithCancel(context.Background())
	policy := newPolicy(state, s.cfg.Metrics)
	names := newNames(&s.cfg, policy)
	p := &Proxy{sockets: sockets, policy: policy, stop: stop, save: save, connections: share{pool: s.pools.connections, owner: owner},
		dialer: &dialer{service: s, owner: owner, steps: rate.NewLimiter(stepRate, maxConnections), responseSteps: rate.NewLimiter(5*stepRate, stepRate),
			handshakes: rate.NewLimiter(handshakeRate, handshakeBurst), policy: policy, names: names, wide: share{pool: s.pools.wide, owner: owner}},
		nameServer: &nameServer{names: names, policy: policy, lookups: share{pool: s.pools.lookups, owner: owner}, pace: rate.NewLimiter(queryRate, 2*maxConnections)}}
	if state.AddsHeaders {
		p.headers = newHeaderTable(state.HeaderHosts)
	}
	if sockets == nil {
		return p
	}
	p.sending.Add(1)
	p.running.Go(func() { defer p.sending.Done(); p.accept(ctx) })
	p.running.Go(func() { p.nameServer.serveDatagrams(ctx, sockets.queries) })
	p.running.Go(func() { defer sockets.Close(); p.saveRefusals(ctx) })
	return p
}

// accept serves connections until ctx ends, or until none waits any more after Drain was called.
func (p *Proxy) accept(ctx context.Context) {
	l, pace := p.sockets.connections, rate.NewLimiter(connectionRate, maxConnections)
	for draining := false; (!draining || queued(l) > 0) && pace.Wait(ctx) == nil; {
		inner, err := l.AcceptTCP()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			draining = l.SetDeadline(time.Time{}) == nil
		}
		if err != nil {
			continue // also if the agent has no descriptors for the moment
		}
		to := inner.LocalAddr().(*net.TCPAddr).AddrPort()
		to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
		if !p.connections.take() {
			_ = p.policy.refuse(target{p.dialer.names.recall(to), to}.String(), task.HostTooManyConnections)
			inner.Close()
			continue
		}
		p.sending.Add(1)
		p.running.Go(func() { defer p.connections.release(); p.serve(ctx, inner, to) })
	}
}

// serve returns when a connection has ended.
func (p *Proxy) serve(ctx context.Context, inner *net.TCPConn, to netip.AddrPort) {
	sent := sync.OnceFunc(p.sending.Done)
	defer sent()
	defer inner.Close()
	defer context.AfterFunc(ctx, func() { inner.Close() })()
	if to == listenAt {
		p.nameServer.serveStream(ctx, inner)
		return
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	c := connection{dialer: p.dialer, connections: &p.connections, headers: p.headers, inner: &side{TCPConn: inner, web: hostlist.IsWebPort(to.Port())}, to: to,
		spend: func(steps int) error { return p.dialer.spend(ctx, steps) }}
	unwatch := watch(sendCheck, c.inner.isClosed, giveUp)
	err := c.send(ctx)
	if unwatch(); c.host != nil {
		c.host.endSending(err)
		sent()
		c.host.finish(err)
	}
}

// saveRefusals saves the state after new refusals, until ctx ends. If that fails, a restart of the agent only loses them.
func (p *Proxy) saveRefusals(ctx context.Context) {
	for wait.Signal(ctx, p.policy.unsaved) == nil {
		_ = p.saveState()
		_ = wait.Sleep(ctx, savePause)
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
		state.AddsHeaders, state.HeaderHosts = true, p.headers.hosts()
	}
	return p.save(state)
}

// SetHosts does what runtime.HostFilter describes.
func (p *Proxy) SetHosts(version uint64, allowed []string) error {
	p.policy.replace(version, hostlist.Stored(allowed))
	return p.saveState()
}

// SetHeaders does what runtime.HostFilter describes.
func (p *Proxy) SetHeaders(h *task.Headers) error {
	if p.headers == nil {
		return errNoAuthority
	}
	if err := p.headers.replace(h); err != nil {
		return err
	}
	return p.saveState()
}

// Trust returns the certificate of the task's authority and the node's roots, as PEM. It fails before SetHeaders.
func (p *Proxy) Trust() (authority, roots []byte, _ error) {
	if p.headers == nil {
		return nil, nil, errNoAuthority
	}
	_, ca := p.headers.of("")
	if ca == nil || p.dialer.service.cfg.Roots == nil {
		return nil, nil, errors.New("the node lacks the task's key or the roots of public authorities, and so cannot add headers")
	}
	return ca.PEM(), p.dialer.service.cfg.Roots.PEM, nil
}

// Hosts does what runtime.HostFilter describes.
func (p *Proxy) Hosts() (version uint64, allowed []string) {
	s := p.policy.state()
	return s.Version, s.Allowed
}

// RefusedHosts does what runtime.HostFilter describes.
func (p *Proxy) RefusedHosts() (hosts []task.RefusedHost) {
	for _, r := range p.policy.unreached() {
		hosts = append(hosts, task.RefusedHost(r))
	}
	return hosts
}

// Drain is called once the program has ended. It passes on what the program has written last, for at most
// drainTimeout, and then ends all connections. A program may end before its connection was even accepted.
func (p *Proxy) Drain() {
	defer p.stop()
	if p.sockets != nil && p.sockets.connections.SetDeadline(time.Unix(1, 0)) == nil {
		defer time.AfterFunc(drainTimeout, p.stop).Stop()
		p.sending.Wait()
	}
}

// Close ends all connections and closes the sockets. Nothing is saved after it has returned.
func (p *Proxy) Close() {
	p.stop()
	p.running.Wait()
	p.saving.Lock()
	defer p.saving.Unlock()
	p.save = nil
}
