package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/credentials"

	"ecs/control"
	"ecs/control/auth"
	"ecs/control/cluster/membership"
	"ecs/control/cluster/settings"
	"ecs/control/observe/tracing"
	"ecs/control/replica"
	"ecs/internal/access"
	"ecs/internal/daemon"
	"ecs/internal/daemon/admin"
	"ecs/internal/gossip"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/measure"
	"ecs/internal/version"
)

// heapFloor is the size in bytes to which the heap may grow while the node is busy.
const heapFloor = 256 << 20

// listeners are a control node's open ports. A control.Server closes those that it
// serves; closing them twice is allowed.
type listeners struct{ http, health, rpc, raft, redirect net.Listener }

func (l *listeners) open(o *options) (err error) {
	for _, port := range []struct {
		listener *net.Listener
		addr     string
	}{{&l.http, o.httpAddr}, {&l.health, o.healthAddr}, {&l.rpc, o.rpcAddr}, {&l.raft, o.raftAddr}, {&l.redirect, o.redirectAddr}} {
		if port.addr == "" {
			continue // the address of the redirect is optional
		}
		if *port.listener, err = net.Listen("tcp", port.addr); err != nil {
			return err
		}
	}
	return nil
}

func (l *listeners) close() {
	for _, listener := range []net.Listener{l.http, l.health, l.rpc, l.raft, l.redirect} {
		if listener != nil {
			listener.Close()
		}
	}
}

func (o *options) run(ctx context.Context, log *slog.Logger, ring *telemetry.Ring) (err error) {
	id := o.node.Identity()
	about, err := o.about()
	if err != nil {
		return err
	}
	log = log.With("node", id.ID)
	data, err := node.OpenDataDir(o.DataDir, id.ID)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	var ports listeners
	defer ports.close()
	if err := ports.open(o); err != nil {
		return err
	}
	if !daemon.Loopback(o.httpAddr) && o.public == nil {
		log.Warn("API keys and secrets are sent without encryption: HTTP listens beyond loopback without TLS", "addr", o.httpAddr)
	}
	if o.keys != nil && o.cluster.HtpasswdRole.Value != string(access.Run) {
		log.Warn("the keys in the htpasswd file have more permissions than running their own tasks", "role", o.cluster.HtpasswdRole.Value, "path", o.htpasswd)
	}
	o.WarnOfCertificate(log, o.Name)
	o.Locate(ctx, log)
	keys, err := data.Keyring(o.gossipKey)
	if err != nil {
		return err
	}
	peers, lookup := data.Peers(log), o.Lookup(id.ID, log)
	measured := measure.NewMetrics(measure.Control, o.metrics.Old)
	cfg, err := o.config(ctx, log, measured, ports, func(ctx context.Context, members []gossip.Member) []string {
		return slices.Concat(peers, lookup.Rejoin(ctx, members))
	})
	if err != nil {
		return err
	}
	cfg.Gossip.Keys = keys
	cfg.Recent = ring
	// The limits apply once the node knows those of its cluster.
	if cfg.Audit, err = telemetry.OpenAudit(o.cluster.AuditLog.Path, telemetry.Keep{}, log, slog.String("node", id.ID)); err != nil {
		return fmt.Errorf("%w; create its directory, or set audit_log in this node's own file", err)
	}
	defer func() { err = errors.Join(err, cfg.Audit.Close()) }()
	cfg.Traces, err = tracing.FromEnv(ctx, tracing.Config{Endpoint: o.otlp, Service: "ecs-control", Node: id.ID, Zone: o.Zone, Release: version.String()})
	if err != nil {
		return err
	}
	defer closeTraces(ctx, cfg.Traces, log)
	server, err := control.New(cfg)
	if err != nil {
		return err
	}
	measured.Observe(server.Measure)
	measured.Observe(measure.Node(version.String(), func() []string { return []string{o.DataDir} }))
	// These goroutines return only when their context ends, so their errors say nothing.
	var upkeep sync.WaitGroup
	defer upkeep.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	renewal := node.Renewal{Node: o.node, Name: o.Name, File: data.RenewedCert(), Controls: server.ControlAddrs,
		Dial: node.Dialer(o.node, pki.RoleControl), Log: log, Renewed: server.CertificateEnds}
	upkeep.Go(func() { _ = renewal.Run(running) })
	upkeep.Go(func() { daemon.RelaxCollector(running, heapFloor) })
	if o.public != nil {
		for _, w := range o.warnings {
			log.Warn(w)
		}
		upkeep.Go(func() { _ = o.public.Run(running, log) })
	}
	log.Info(o.notes()[0])
	log.Info("serving", "name", o.Name, "cluster", id.Cluster, "zone", o.Zone, "http", ports.http.Addr().String(), "rpc", cfg.RPCAdvertise)
	socket, err := admin.Listen(o.DataDir)
	if err != nil {
		return err
	}
	// The admin socket closes last, so that the operator sees the end of a leave.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	var beside errgroup.Group
	rings := &node.RingWatch{Keys: keys, Controls: lookup.Controls(server.ControlAddrs), Dial: node.Dialer(o.node, pki.RoleControl), Log: log,
		Known: append(data.Controls(log), node.GuessControls(slices.Concat(o.Addresses(), peers))...)}
	beside.Go(func() error {
		return admin.Serve(life, socket, operated{server, server.Membership, server.Departure, server.Health, o, about, rings, lookup})
	})
	beside.Go(func() error { data.KeepPeers(life, server.Members, log); return nil })
	beside.Go(func() error {
		node.Notices{Ends: func(time.Duration) { server.Departure.Endangered(life, true) }, Pauses: func() { server.Departure.HandOver(life) },
			Over: func() { server.Departure.Endangered(life, false) }}.Watch(life, log)
		return nil
	})
	beside.Go(func() error {
		_ = rings.Run(life) // it returns only when its context ends
		return nil
	})
	beside.Go(func() error { return o.metrics.Serve(life, measured.Handler()) })
	beside.Go(func() error { return o.signalfx.Run(life, measured, log, &o.Place, id) })
	err = server.Run(ctx)
	end()
	if membership.Yields(err) {
		err = daemon.Final(err)
	}
	err = errors.Join(err, beside.Wait())
	if server.Departure.Left() {
		err = errors.Join(err, data.Forget("raft"))
	}
	return err
}

func (o *options) config(ctx context.Context, log *slog.Logger, measured *measure.Metrics, ports listeners, rejoin func(context.Context, []gossip.Member) []string) (control.Config, error) {
	id := o.node.Identity()
	cfg := control.Config{
		ID: id.ID, Name: o.Name, Zone: o.Zone, Version: version.String(), Cluster: id.Cluster,
		DataDir: o.DataDir, BootstrapExpect: o.expect,
		HTTP: ports.http, Health: ports.health, RPC: ports.rpc,
		Gossip: gossip.Config{Name: id.ID, Label: id.Cluster, BindAddr: o.GossipAddr,
			Join: o.Addresses(), Rejoin: rejoin, Logger: log, Metrics: measured.Sink},
		ServerCreds:     credentials.NewTLS(o.node.ServerTLS(pki.RoleControl, pki.RoleAgent)),
		DialPeer:        node.Dialer(o.node, pki.RoleControl),
		DialAgent:       node.Dialer(o.node, pki.RoleAgent),
		Peer:            pki.FromContext,
		SnapshotEntries: uint64(o.snapshotEntries), SnapshotInterval: o.snapshotInterval,
		Seal: o.box, Keys: o.keys, Settings: settings.Given(o.flags), Authority: o.authority, Guard: o.node, Log: log, Metrics: measured.Sink, MetricsHandler: measured.Handler(),
		Now: daemon.Boottime, NotAfter: o.node.Expires, DrainFor: o.drain, Objects: o.objects, Fatal: func(err error) { fatal(log, err) },
	}
	if cfg.GivenKey = o.givenKey; o.givenKey == nil && (o.keys == nil || o.cluster.HtpasswdRole.Value != string(access.Admin)) {
		cfg.FirstKey = &auth.FirstKeyFile{Path: filepath.Join(o.DataDir, clusterfiles.FirstKey), Log: log} // without a file no operator could get the first key
	}
	if o.public != nil {
		cfg.TLS, cfg.Redirect, cfg.PublicNotAfter = o.public.TLS(), ports.redirect, o.public.NotAfter
		if o.portCert != "" {
			cfg.PortsNotAfter = o.public.PortsNotAfter
		}
	}
	var err error
	if cfg.Gossip.AdvertiseAddr, err = o.AdvertiseGossip(ctx); err != nil {
		return cfg, err
	}
	for _, a := range []struct {
		advertised *string
		listener   net.Listener
	}{{&cfg.HTTPAdvertise, ports.http}, {&cfg.RPCAdvertise, ports.rpc}, {&cfg.RaftAdvertise, ports.raft}} {
		if *a.advertised, err = daemon.Advertise(a.listener.Addr().String(), o.Advertise); err != nil {
			return cfg, fmt.Errorf("advertise %s: %w", a.listener.Addr(), err)
		}
	}
	cfg.Raft = replica.NewTLSStream(ports.raft, cfg.RaftAdvertise,
		o.node.ServerTLS(pki.RoleControl), o.node.DialFunc(pki.RoleControl))
	return cfg, nil
}

// closeTraces sends the last spans. A failure is only logged.
func closeTraces(ctx context.Context, traces *tracing.Tracer, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	if err := traces.Close(ctx); err != nil {
		log.Warn("traces are lost", "err", err)
	}
}
