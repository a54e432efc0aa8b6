package control

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"ecs/control/api"
	"ecs/control/auth"
	"ecs/control/dispatch"
	"ecs/control/replica"
	"ecs/control/state"
	"ecs/internal/gossip"
	"ecs/internal/telemetry"
	"ecs/proto/ecs/v1/rpc"
)

// Server is one control node.
type Server struct {
	cfg       Config
	store     *state.Store
	replica   *replica.Node
	members   *gossip.Members
	sessions  *dispatch.Server
	placing   atomic.Pointer[placer] // while this node leads
	peers     *connections           // to other control nodes
	forwards  *forwarder             // to the leader
	outputs   *connections           // to agents' output ports
	known     knownControls
	announced announcements
	ends      ends
	intake    intake
	draining  atomic.Bool
	drainFrom atomic.Int64          // Unix time in nanoseconds since when it drains
	backedUp  atomic.Int64          // Unix time of the last backup from this node
	joining   atomic.Pointer[error] // why this node was last refused admission
	goodbye   goodbye
	started   time.Time
	keyring   *auth.Keyring // nil if Config.Auth is set
	caught    chan struct{} // closed when the state is up to date for the first time
}

// New returns a control node. It does no I/O.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, started: time.Now(), store: state.NewStore(state.Limits{}), peers: newConnections(cfg.DialPeer), outputs: newConnections(cfg.DialAgent), goodbye: newGoodbye(), caught: make(chan struct{})}
	if cfg.Auth == nil {
		s.keyring = auth.NewKeyring(cfg.Keys, cfg.KeysRole, s)
	}
	s.ends.init()
	s.intake.init()
	s.replica = replica.New(s.replicaConfig())
	s.forwards = newForwarder(s.forwardToLeader)
	g := cfg.Gossip
	g.Self = gossip.Member{ID: cfg.ID, Name: cfg.Name, Role: roleControl, Zone: cfg.Zone, Version: cfg.Version,
		RPCAddr: cfg.RPCAdvertise, RaftAddr: cfg.RaftAdvertise, HTTPAddr: cfg.HTTPAdvertise, Expect: cfg.BootstrapExpect}
	if cfg.NotAfter != nil {
		g.Self.CertificateEnds = cfg.NotAfter().Unix()
	}
	given := g.Rejoin
	g.Rejoin = func(ctx context.Context, members []gossip.Member) []string {
		addrs := s.gossipAddresses()
		if given != nil {
			addrs = append(addrs, given(ctx, members)...)
		}
		return addrs
	}
	s.members = gossip.New(g)
	s.sessions = dispatch.New(dispatch.Config{Log: s.replica, Snapshot: s.store.Snapshot, LeaderAddr: s.leaderAddr,
		Peer: cfg.Peer, OpenSecrets: s.openSecrets, Now: cfg.Now, Logger: cfg.Log, Metrics: cfg.Metrics})
	return s, nil
}

// Run serves until ctx ends or a fatal error occurs. When ctx ends, the health check
// fails first. Requests are accepted for another DrainFor and answered within
// ShutdownGrace. Then leadership is transferred and everything stops. The only control
// node skips DrainFor, because no other node could accept its requests.
func (s *Server) Run(ctx context.Context) error {
	// The servers outlive ctx, because they stop after the drain.
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	g, life := errgroup.WithContext(life)
	g.Go(func() error { return s.gossip(life) })
	g.Go(func() error { return s.remember(life) })
	g.Go(func() error { return s.replica.Run(life) })
	g.Go(func() error { return s.serveRPC(life) })
	g.Go(func() error { return s.serveHealth(life) })
	g.Go(func() error { return s.serveRedirect(life) })
	g.Go(func() error { return s.belong(life) })
	g.Go(func() error { return s.catchUp(life) })
	g.Go(func() error { return s.terms(life) })
	g.Go(func() error { return s.forwards.run(life) })
	g.Go(func() error { return s.tellEnds(life) })
	g.Go(func() error { return s.keepOut(life) })
	open, closePublic := context.WithCancel(life)
	defer closePublic()
	answered := make(chan struct{})
	g.Go(func() error {
		defer close(answered)
		err := s.servePublic(open)
		if life.Err() == nil && open.Err() != nil && errors.Is(err, context.Canceled) {
			return nil // the other goroutines continue
		}
		return err
	})
	g.Go(func() error {
		if s.untilEnd(ctx, life) {
			closePublic()
			<-answered
			s.handOver(life)
		}
		stop()
		return nil
	})
	err := g.Wait()
	defer close(s.goodbye.done)
	s.peers.close()
	s.outputs.close()
	stopped := errors.Is(err, context.Canceled) && (ctx.Err() != nil || s.goodbye.left)
	if stopped {
		return nil
	}
	if s.goodbye.err != nil {
		return fmt.Errorf("leave: %w", s.goodbye.err)
	}
	return err
}

// untilEnd returns when the node was told to stop, has left, or life has ended. It
// reports whether the node still has to shut down in order. A cancelled request to leave
// does not end it.
func (s *Server) untilEnd(ctx, life context.Context) (tell bool) {
	for {
		select {
		case <-ctx.Done():
			s.goodbye.refuse()
			if s.alone() {
				s.cfg.Log.Info("not draining: there is no other control node for requests to go to")
			} else {
				s.drain(life)
			}
			return true
		case f := <-s.goodbye.asked:
			if s.depart(life, f) {
				return true
			}
		case <-life.Done():
			return false
		}
	}
}

// gossip starts once the data on disk shows whether this node belongs to a cluster. A
// node that returns must never appear to be one that could form a new cluster.
func (s *Server) gossip(ctx context.Context) error {
	select {
	case <-s.replica.Ready():
	case <-ctx.Done(): // members.Run still closes the listeners
	}
	if s.replica.HasState() {
		s.members.Update(func(m *gossip.Member) { m.Bootstrapped = true })
	}
	return s.members.Run(ctx)
}

// setDraining tells load balancers and other members whether this node is about to stop.
func (s *Server) setDraining(on bool) {
	if was := s.draining.Swap(on); on && !was {
		s.drainFrom.Store(time.Now().UnixNano())
	}
	s.members.Update(func(m *gossip.Member) { m.Draining = on })
}

// alone reports whether gossip shows no other control node.
func (s *Server) alone() bool {
	return !slices.ContainsFunc(s.members.Snapshot(), func(m gossip.Member) bool { return m.Role == roleControl && m.ID != s.cfg.ID })
}

// drain announces that this node is about to stop, and waits until it has drained for DrainFor,
// so that others notice.
func (s *Server) drain(ctx context.Context) {
	s.setDraining(true)
	wait := s.cfg.DrainFor - time.Since(time.Unix(0, s.drainFrom.Load()))
	s.cfg.Log.Info("draining", "for", max(wait, 0))
	noticed := time.NewTimer(wait)
	defer noticed.Stop()
	select {
	case <-noticed.C:
	case <-ctx.Done():
	}
}

// handOverWithin limits the transfer of leadership when a leader stops.
const handOverWithin = 5 * time.Second

// handOver transfers leadership to another voter, if this node leads and there is one.
func (s *Server) handOver(ctx context.Context) {
	if ctx.Err() != nil {
		return
	}
	successor := func(v replica.Voter) bool { return v.Voter && v.ID != s.cfg.ID }
	if _, leading, _ := s.replica.Leadership(); leading && slices.ContainsFunc(s.replica.Voters(), successor) {
		ctx, cancel := context.WithTimeout(ctx, handOverWithin)
		defer cancel()
		if err := s.replica.TransferLeadership(ctx); err != nil {
			s.cfg.Log.Warn("can't transfer leadership", "err", err)
		}
	}
}

func (s *Server) serveRPC(ctx context.Context) error {
	server := grpc.NewServer(append(rpc.ServerOptions(), grpc.Creds(s.cfg.ServerCreds),
		grpc.ChainUnaryInterceptor(telemetry.UnaryServerCID()),
		grpc.ChainStreamInterceptor(telemetry.StreamServerCID()))...)
	rpc.RegisterSessionsServer(server, s.sessions)
	peers := &peerServer{s: s}
	rpc.RegisterPeersServer(server, peers)
	rpc.RegisterLogsServer(server, telemetry.NewLogServer(s.cfg.Recent, peers.authorize))
	rpc.RegisterCertificatesServer(server, s.certificates())
	rpc.RegisterGossipKeysServer(server, &gossipKeys{s: s})
	return serve(ctx, func() error { return server.Serve(s.cfg.RPC) }, server.Stop)
}

func (s *Server) servePublic(ctx context.Context) error {
	handler, err := s.handler()
	if err != nil {
		return err
	}
	var watching sync.WaitGroup
	defer watching.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watching.Go(func() { _ = handler.EndLapsed(ctx) }) // returns only when ctx ends
	err = s.serveHTTP(ctx, handler.Paced(s.cfg.HTTP), s.cfg.TLS, handler, func(h *http.Server) { s.endPublic(h, handler) })
	handler.Close() // needed if the server failed by itself
	return err
}

func (s *Server) serveHealth(ctx context.Context) error {
	return s.serveHTTP(ctx, s.cfg.Health, nil, api.NewHealth(s), func(h *http.Server) { shutdown(h, s.grace()) })
}

// serveRedirect redirects clients without TLS to the HTTPS port.
func (s *Server) serveRedirect(ctx context.Context) error {
	if s.cfg.Redirect == nil || s.cfg.TLS == nil {
		return nil
	}
	_, port, err := net.SplitHostPort(s.cfg.HTTPAdvertise)
	if err != nil {
		return fmt.Errorf("redirect to %s: %w", s.cfg.HTTPAdvertise, err)
	}
	return s.serveHTTP(ctx, s.cfg.Redirect, nil, api.NewRedirect(port), func(h *http.Server) { shutdown(h, s.grace()) })
}

// serveHTTP serves until ctx ends, with TLS if secure is set. Then it calls end to shut
// the server down.
func (s *Server) serveHTTP(ctx context.Context, l net.Listener, secure *tls.Config, handler http.Handler, end func(*http.Server)) error {
	h := api.NewServer(handler)
	if len(s.cfg.Proxies) > 0 {
		h.IdleTimeout = api.ProxiedIdleTimeout
	}
	run := func() error { return h.Serve(l) }
	if secure != nil {
		h.TLSConfig = secure
		run = func() error { return h.ServeTLS(l, "", "") } // adds HTTP/2
	}
	return serve(ctx, run, func() { end(h) })
}

const (
	// shutdownGrace is the default of Config.ShutdownGrace.
	shutdownGrace = 5 * time.Second
	// holdV1 is how long requests of API v1 may continue after that. They can only be
	// answered when their task ends. Together with a DrainFor of 20 s, this fits into the
	// systemd unit's TimeoutStopSec of 90 s.
	holdV1 = 45 * time.Second
	// lastWords is how long the server then has to send its last answers.
	lastWords = time.Second
)

func (s *Server) grace() time.Duration { return cmp.Or(s.cfg.ShutdownGrace, shutdownGrace) }

// endPublic shuts the API server down. Clients that wait for a task or are attached to
// one are answered at once, and can continue on another node. Requests of API v1 may
// continue for holdV1.
func (s *Server) endPublic(h *http.Server, handler *api.Handler) {
	var leaving sync.WaitGroup
	leaving.Go(handler.Detach) // http.Server does not know about attached clients
	defer leaving.Wait()
	if finish(h, s.grace()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), holdV1)
	defer cancel()
	if handler.AwaitHeld(ctx) && finish(h, lastWords) {
		return
	}
	_ = h.Close() // cancel the remaining requests
}

// finish waits until an HTTP server has answered its requests, and reports whether it did
// within grace.
func finish(h *http.Server, grace time.Duration) bool {
	ctx, cancel := context.WithTimeout(context.Background(), grace)
	defer cancel()
	return h.Shutdown(ctx) == nil
}

// shutdown is finish, but then cancels the remaining requests.
func shutdown(h *http.Server, grace time.Duration) {
	if !finish(h, grace) {
		_ = h.Close()
	}
}

// serve runs a blocking server until it fails or ctx ends, and waits until it has
// returned.
func serve(ctx context.Context, run func() error, stop func()) error {
	failed := make(chan error, 1)
	go func() { failed <- run() }()
	select {
	case err := <-failed:
		return fmt.Errorf("serve: %w", err)
	case <-ctx.Done():
		stop()
		<-failed
		return ctx.Err()
	}
}

func (s *Server) replicaConfig() replica.Config {
	c := replica.DefaultConfig()
	if s.cfg.SnapshotEntries > 0 {
		// Keep the same proportion of entries as in production, so that a follower that
		// was disconnected for a while needs no snapshot.
		c.SnapshotThreshold, c.TrailingLogs = s.cfg.SnapshotEntries, s.cfg.SnapshotEntries+s.cfg.SnapshotEntries/4
	}
	if s.cfg.SnapshotInterval > 0 {
		c.SnapshotInterval = s.cfg.SnapshotInterval
	}
	c.ID, c.Addr, c.Stream, c.Stores = s.cfg.ID, s.cfg.RaftAdvertise, s.cfg.Raft, s.cfg.Stores
	if s.cfg.Stores == nil {
		c.Dir = filepath.Join(s.cfg.DataDir, "raft")
	}
	c.Store, c.Logger, c.Metrics, c.Fatal = s.store, s.cfg.Log, s.cfg.Metrics, s.cfg.Fatal
	c.Compose, c.Applied = s.compose, s.noteApplied
	c.Closed = true
	return c
}
