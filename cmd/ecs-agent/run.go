package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/armon/go-metrics"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"ecs/agent"
	"ecs/agent/artifactregistry"
	"ecs/agent/disk"
	"ecs/agent/images"
	"ecs/agent/images/blobs"
	"ecs/agent/runtime/dataset"
	"ecs/agent/runtime/direct"
	"ecs/agent/runtime/docker"
	"ecs/agent/runtime/fence"
	"ecs/agent/runtime/unpackstore"
	"ecs/agent/save"
	"ecs/agent/server"
	"ecs/agent/spool"
	"ecs/internal/daemon"
	"ecs/internal/daemon/admin"
	"ecs/internal/gossip"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/logrpc"
	"ecs/internal/telemetry/measure"
	"ecs/internal/version"
	"ecs/proto/ecs/v1/rpc"
)

func (o *options) run(ctx context.Context, log *slog.Logger, ring *telemetry.Ring) (err error) {
	if o.cleanEngine {
		return o.clean(ctx, log)
	}
	id := o.node.Identity()
	about, err := o.about()
	if err != nil {
		return err
	}
	data, err := node.OpenDataDir(o.DataDir, id.ID)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	o.WarnOfCertificate(log, o.Name)
	o.Locate(ctx, log)
	outputs, err := spool.Open(data.Path("spool"), o.spoolLimit(), log)
	if err != nil {
		return fmt.Errorf("open the spool: %w", err)
	}
	listener, err := net.Listen("tcp", o.outputAddr)
	if err != nil {
		return err
	}
	defer listener.Close()
	outputAddr, err := daemon.Advertise(listener.Addr().String(), o.Advertise)
	if err != nil {
		return err
	}
	exported := o.newMetrics()
	measured, scrape := exported.Sink, exported.Handler()
	fenceClient := o.newFenceClient(log)
	datasets := dataset.NewMonitor(o.datasets, log)
	engine := direct.New(direct.Config{Host: o.dockerHost, Cluster: id.Cluster, Node: id.ID, Egress: o.egress, Reach: o.reach, HostsDNS: o.nameServers, HostsCA: o.hostsCA,
		Mode: direct.Mode(o.runtime.Value), InitBinary: o.init, StateDir: data.Path("containers"),
		Datasets: datasets, CDI: o.cdiFiles(), Starts: o.starts, Fence: fenceClient, Log: log, Metrics: measured})
	peers, lookup := data.Peers(log), o.Lookup(id.ID, log)
	gossiping, err := o.gossip(ctx, log, measured, func(ctx context.Context, members []gossip.Member) []string {
		return slices.Concat(peers, lookup.Rejoin(ctx, members))
	})
	if err != nil {
		return err
	}
	if gossiping.Keys, err = data.Keyring(o.gossipKey); err != nil {
		return err
	}
	members := gossip.New(gossiping)
	process := ctx
	ctx, leaving := withLeaving(ctx)
	dial := node.Dialer(o.node, pki.RoleControl, rpc.AgentDialOptions()...)
	controlAddrs := func() []string { addrs, _ := controls(members); return addrs }
	disks := disk.New(disk.Config{DataDir: o.DataDir, Log: log})
	download := node.Dialer(o.node, pki.RoleControl, rpc.DownloadDialOptions()...)
	pulled := images.New(images.Config{
		Store: engine, Direct: engine, DropPartial: engine.DropPartial,
		Repository:      docker.StoredRepository(id.Cluster, id.ID),
		Blobs:           &blobs.Client{Controls: controlAddrs, Dial: download},
		DefaultRegistry: o.defaultRegistry, Insecure: o.insecure, Local: o.localNames,
		Dir: o.DataDir, Disk: disks, CacheBytes: int64(o.imageCache), Log: log, Metrics: measured,
	})
	files, err := emptyDir(data.Path("files"))
	if err != nil {
		return fmt.Errorf("make the directory for files of tasks: %w", err)
	}
	a := agent.New(agent.Config{
		ID: task.NodeID(id.ID), Name: o.Name, Zone: o.Zone, Version: version.String(), NotReady: o.notReady(members),
		Capacity: o.capacity, Attributes: o.attributes, OutputAddr: outputAddr, Runtime: engine, Spool: outputs, OutputAge: o.spoolAge,
		Images: artifactregistry.Wrap(pulled, o.repositories), ImageCache: pulled, Disk: disks, Datasets: datasets,
		Controls:  func() ([]string, <-chan struct{}) { return controls(members) },
		Dial:      func(_ context.Context, addr string) (*grpc.ClientConn, error) { return dial(addr) },
		DialAgent: node.Dialer(o.node, pki.RoleAgent), HandOver: negativeIfZero(o.handOver),
		Now: daemon.Boottime, JournalDir: data.Path("journal"), FilesDir: files, Grace: negativeIfZero(o.grace),
		Removals: o.starts, Log: log, Metrics: measured,
		WarmCount: o.warmCount, WarmMemory: int64(o.warmMemory), OpenStore: o.openStore,
		Unfit: func() string { return errorText(fenceClient.Healthy()) },
		Leave: func() { leaving.begin(agent.ErrForGood) }, Preempted: leaving.notice, GossipAddr: members.Addr,
	})
	exported.Observe(measure.Node(version.String(), func() []string { return append([]string{o.DataDir}, a.EngineDirs()...) }))
	o.running.Store(&runningAgent{a, leaving})
	log.Info("serving", "node", id.ID, "name", o.Name, "cluster", id.Cluster, "zone", o.Zone, "output", outputAddr,
		"milli_cpu", o.capacity.MilliCPU, "memory", o.capacity.Memory)
	saves := save.NewServer(a, data.Path("saves"), disks)
	services := []service{members.Run, fenceClient.Run, saves.Run,
		func(ctx context.Context) error {
			guard := &server.Guard{Peer: pki.FromContext, Grants: a}
			return o.serveOutput(ctx, listener, guard, func(grpcServer grpc.ServiceRegistrar) {
				rpc.RegisterOutputServer(grpcServer, server.New(outputs, guard))
				rpc.RegisterAttachServer(grpcServer, server.NewAttach(a))
				rpc.RegisterSavesServer(grpcServer, saves)
				rpc.RegisterContainersServer(grpcServer, server.NewContainers(a.Programs))
				rpc.RegisterDownloadsServer(grpcServer, server.NewDownloads(a.Downloads))
				rpc.RegisterNetworksServer(grpcServer, server.NewNetworks(a))
				rpc.RegisterLogsServer(grpcServer, logrpc.NewLogServer(ring, nil))
			})
		}}
	renewal := node.Renewal{Node: o.node, Name: o.Name, File: data.RenewedCert(), Dial: dial, Log: log,
		Renewed:  func(end time.Time) { members.Update(func(m *gossip.Member) { m.CertificateEnds = end.Unix() }) },
		Controls: controlAddrs}
	revoked := node.RevocationWatch{Node: o.node, Controls: renewal.Controls, Dial: dial, Log: log}
	rings := &node.RingWatch{Keys: gossiping.Keys, Controls: lookup.Controls(renewal.Controls), Dial: dial, Log: log,
		Known: append(data.Controls(log), node.GuessControls(slices.Concat(o.Addresses(), peers))...)}
	services = append(services, renewal.Run, revoked.Run, rings.Run, func(ctx context.Context) error { pulled.Run(ctx); return nil })
	if o.signalfx.Enabled() {
		services = append(services, func(ctx context.Context) error { return o.signalfx.Run(ctx, exported, log, &o.Place, id) })
	}
	if o.metrics.Addr != "" {
		services = append(services, func(ctx context.Context) error { return o.metrics.Serve(ctx, scrape) })
	}
	if o.healthAddr != "" {
		services = append(services, func(ctx context.Context) error {
			return serveHTTP(ctx, o.healthAddr, healthHandler(a.Status, o.certificateWarning, scrape))
		})
	}
	admitted, err := admin.Listen(o.DataDir)
	if err != nil {
		return errors.Join(err, closeEngine(ctx, engine))
	}
	// The admin server stops last, so that it can tell the operator whether the node has left the cluster successfully.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	var adminServer errgroup.Group
	adminServer.Go(func() error {
		return admin.Serve(life, admitted, &adminNode{o: o, about: about, agent: a, members: members, rings: rings, lookup: lookup, leaving: leaving})
	})
	services = append(services, func(ctx context.Context) error { leaving.notices().Watch(ctx, log); return nil })
	services = append(services, func(ctx context.Context) error { leaving.awaitStop(ctx, process.Done(), log); return nil })
	services = append(services, func(ctx context.Context) error { data.KeepPeers(ctx, members, log); return nil })
	err = errors.Join(runUntilLeft(ctx, a, services), closeEngine(ctx, engine))
	leaving.ended(err)
	end()
	err = errors.Join(err, adminServer.Wait())
	if leaving.left() {
		// The node's data is of no further use, because a node that joins again gets a new ID.
		err = errors.Join(err, data.Forget(), unpackstore.Destroy(engine.Layers().Dir()))
	}
	if err == nil && leaving.preempted() {
		log.Info("waiting for the machine to be switched off")
		// The machine is about to be switched off. The process waits for that instead of exiting, because systemd would
		// start the agent again. After an error the process does exit, so that the agent is restarted.
		err = node.AwaitEnd(process)
	}
	return err
}

// spoolLimit returns how many bytes of task output the node may store on its disk. The default limit is capped at a
// quarter of the disk's size, so that task output cannot fill a small disk.
func (o *options) spoolLimit() int64 {
	if sample, ok := disk.Measure(o.DataDir); ok && o.spoolSize == defaultSpoolSize {
		return min(defaultSpoolSize, sample.Size.Bytes/4)
	}
	return int64(o.spoolSize)
}

// emptyDir creates an empty directory at path. It deletes any files that an earlier process has left there, because
// they are no longer needed.
func emptyDir(path string) (string, error) {
	return path, errors.Join(os.RemoveAll(path), os.MkdirAll(path, 0o700))
}

// newMetrics creates the metrics that this process exports.
func (o *options) newMetrics() *measure.Metrics {
	m := measure.NewMetrics(measure.Agent, o.metrics.Old)
	m.Observe(func(set func(string, float64, ...string)) {
		set("ecs_certificate_expiry_timestamp_seconds", float64(o.node.Expires().Unix()), "node")
	})
	return m
}

// newFenceClient returns a client of ecs-fence, or nil if --fence-socket is empty.
func (o *options) newFenceClient(log *slog.Logger) *fence.Client {
	if o.fenceSocket == "" {
		log.Warn("no fence is configured (--fence-socket is empty): a task that blocks the first process of its container " +
			"may continue after its lease, at the same time as its next attempt")
		return nil
	}
	return fence.New(o.fenceSocket, log)
}

// errorText returns the text of err, or "" if err is nil.
func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// service is a background job of the agent's process. It runs until its context ends.
type service func(context.Context) error

// runUntilLeft runs the agent until it has left the cluster. The services keep running until the agent has stopped.
func runUntilLeft(ctx context.Context, a *agent.Agent, services []service) error {
	// When a service returns, for example with an error, ctx is cancelled, and the agent leaves the cluster cleanly.
	// The other services keep running until the agent has left.
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	var g errgroup.Group
	for _, run := range services {
		g.Go(func() error {
			defer leave()
			if err := run(life); err != nil && life.Err() == nil {
				return err
			}
			return nil
		})
	}
	err := a.Run(ctx)
	stop()
	return errors.Join(g.Wait(), err)
}

// notReady returns a function that tells the cluster, through gossip, the reason that this node cannot register yet. An
// empty reason clears the message. The message includes the node's name, because the control nodes normally learn the
// name only when the node registers.
func (o *options) notReady(members *gossip.Members) func(why string) {
	return func(why string) {
		members.Update(func(m *gossip.Member) {
			if m.Name, m.Problem = "", ""; why != "" {
				m.Name, m.Problem = o.Name, strings.ToValidUTF8(why[:min(len(why), gossip.MaxProblem)], "")
			}
		})
	}
}

func (o *options) gossip(ctx context.Context, log *slog.Logger, measured *metrics.Metrics, rejoin func(context.Context, []gossip.Member) []string) (gossip.Config, error) {
	id := o.node.Identity()
	advertised, err := o.AdvertiseGossip(ctx)
	return gossip.Config{
		Self: gossip.Member{ID: id.ID, Role: string(pki.RoleAgent), Zone: o.Zone, Version: version.String(),
			MilliCPU: o.capacity.MilliCPU, Memory: o.capacity.Memory, CertificateEnds: o.node.Expires().Unix()},
		Name: id.ID, Label: id.Cluster, BindAddr: o.GossipAddr, AdvertiseAddr: advertised,
		Join: o.Addresses(), Rejoin: rejoin, Logger: log, Metrics: measured,
	}, err
}

// controls returns the gRPC addresses of the control nodes that are known through gossip. It also returns a channel
// that is closed when the addresses may have changed.
func controls(members *gossip.Members) ([]string, <-chan struct{}) {
	changed := members.ControlsChanged() // Get the channel before the list, so that no change is missed.
	var addrs []string
	for _, m := range members.Controls() {
		addrs = append(addrs, m.RPCAddr)
	}
	return addrs, changed
}

// negativeIfZero converts a duration from a command-line flag to the form that agent.Config expects. In a flag, 0 means
// "do not wait". In agent.Config, 0 selects the default, and a negative value means "do not wait".
func negativeIfZero(d time.Duration) time.Duration {
	if d == 0 {
		return -1
	}
	return d
}

func (o *options) serveOutput(ctx context.Context, listener net.Listener, guard *server.Guard,
	register func(grpc.ServiceRegistrar)) error {
	grpcServer := grpc.NewServer(append(rpc.ServerOptions(),
		grpc.Creds(credentials.NewTLS(o.node.ServerTLS(pki.RoleControl, pki.RoleAgent))),
		grpc.ChainUnaryInterceptor(guard.Unary()),
		grpc.ChainStreamInterceptor(guard.Stream(), logrpc.StreamServerCID()))...)
	register(grpcServer)
	stopped := context.AfterFunc(ctx, grpcServer.Stop)
	defer stopped()
	if err := grpcServer.Serve(listener); err != nil {
		return fmt.Errorf("serve output: %w", err)
	}
	return nil
}

// closeEngine closes the connections to the container engine. It allows 15 seconds for that, even if ctx has ended.
func closeEngine(ctx context.Context, engine *direct.Runtime) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	if err := engine.Close(ctx); err != nil {
		return fmt.Errorf("close the engine's client: %w", err)
	}
	return nil
}

// certificateWarning returns a warning if the node's certificate has expired or will expire soon. Otherwise it returns
// "".
func (o *options) certificateWarning() string {
	return pki.Ending(o.node.Identity(), o.Name, o.node.Expires(), time.Now())
}
