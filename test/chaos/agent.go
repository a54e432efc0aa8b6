package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"ecs/agent"
	"ecs/agent/images/imagestest"
	"ecs/agent/server"
	"ecs/agent/spool"
	"ecs/internal/daemon"
	"ecs/internal/gossip"
	identity "ecs/internal/node"
	"ecs/internal/objectstore"
	"ecs/internal/objectstore/connect"
	"ecs/internal/pki"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/measure"
	"ecs/proto/ecs/v1/rpc"
	"ecs/test/chaos/procs"
	"ecs/test/fake/broken"
)

// With one of these subcommands, this binary acts as an agent or as a task's program instead of running the test.
const (
	agentCommand   = "agent"
	programCommand = "program"
)

// processAgent is a variant of ecs-agent that runs tasks as plain processes (see package procs) instead of containers.
// Otherwise it works like ecs-agent.
type processAgent struct {
	identity.Place
	identity.Trust
	outputAddr, healthAddr string
	witness, attempts      string
	uploads                bool
	cpus                   daemon.CPUs
	memory                 daemon.Bytes
	node                   *pki.Node
	gossipKey              []byte
}

func (o *processAgent) program() daemon.Program {
	return daemon.Program{Name: "chaos-agent", Define: o.define, Check: o.check, Run: o.run}
}

func (o *processAgent) define(fs *flag.FlagSet) {
	o.Place.Define(fs, "")
	o.Trust.Define(fs)
	fs.StringVar(&o.outputAddr, "output-addr", ":7450", "")
	fs.StringVar(&o.healthAddr, "health-addr", "", "")
	fs.StringVar(&o.witness, "witness", "", "`DIRECTORY` for the heartbeats of programs")
	fs.StringVar(&o.attempts, "attempts", "", "`DIRECTORY` of the engine, which is not on the disk that has faults")
	fs.BoolVar(&o.uploads, "uploads", true, "use the cluster's object store")
	fs.Var(&o.cpus, "cpus", "")
	fs.Var(&o.memory, "memory", "")
}

func (o *processAgent) check() (err error) {
	o.node, o.gossipKey, err = o.Trust.Load(pki.RoleAgent, o.DataDir)
	return errors.Join(o.Place.Check(), err)
}

func (o *processAgent) run(ctx context.Context, log *slog.Logger, _ *telemetry.Ring) (err error) {
	id := o.node.Identity()
	data, err := identity.OpenDataDir(o.DataDir, id.ID)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, data.Close()) }()
	files, err := spool.Open(data.Path("spool"), 1<<30, log)
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", o.outputAddr)
	if err != nil {
		return err
	}
	defer listener.Close()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	engine, err := procs.New(procs.Config{Dir: o.attempts, Node: id.ID, Program: []string{self, programCommand}, Witness: o.witness})
	if err != nil {
		return err
	}
	capacity := task.Capacity{MilliCPU: int64(o.cpus), Memory: int64(o.memory)}
	keys, err := data.Keyring(o.gossipKey)
	if err != nil {
		return err
	}
	members := gossip.New(gossip.Config{
		Self: gossip.Member{ID: id.ID, Role: string(pki.RoleAgent), Zone: o.Zone, Version: "chaos", MilliCPU: capacity.MilliCPU, Memory: capacity.Memory},
		Name: id.ID, Keys: keys, Label: id.Cluster, BindAddr: o.GossipAddr, Join: o.Join, Logger: log, Metrics: measure.Discard(),
	})
	dial := identity.Dialer(o.node, pki.RoleControl, new(staleReporter).option())
	var openStore func(string) (objectstore.Store, error)
	if o.uploads {
		openStore = func(url string) (objectstore.Store, error) { return connect.Open(url, "") }
	}
	node := broken.Node{Runtime: engine, Provider: imagestest.New(), Fault: faultIn(o.attempts)}
	a := agent.New(agent.Config{
		ID: task.NodeID(id.ID), Name: o.Name, Zone: o.Zone, Version: "chaos", Capacity: capacity, OutputAddr: listener.Addr().String(),
		Runtime: node, Images: node, Spool: files, OpenStore: openStore,
		Controls:  func() ([]string, <-chan struct{}) { return controlAddrs(members) },
		Dial:      func(_ context.Context, addr string) (*grpc.ClientConn, error) { return dial(addr) },
		DialAgent: identity.Dialer(o.node, pki.RoleAgent),
		Now:       daemon.Boottime, JournalDir: data.Path("journal"), Grace: -1, Log: log, Metrics: measure.Discard(),
	})
	guard := &server.Guard{Peer: pki.FromContext, Grants: a}
	grpcServer := grpc.NewServer(append(rpc.ServerOptions(), grpc.Creds(credentials.NewTLS(o.node.ServerTLS(pki.RoleControl, pki.RoleAgent))),
		grpc.ChainUnaryInterceptor(guard.Unary()), grpc.ChainStreamInterceptor(guard.Stream()))...)
	rpc.RegisterOutputServer(grpcServer, server.New(files, guard))
	rpc.RegisterAttachServer(grpcServer, server.NewAttach(a))
	return o.serve(ctx, a, grpcServer, listener, members)
}

// serve runs the agent and its services until the agent has left the cluster.
func (o *processAgent) serve(ctx context.Context, a *agent.Agent, grpcServer *grpc.Server, listener net.Listener,
	members *gossip.Members) error {
	life, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	health := &http.Server{Addr: o.healthAddr,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeReadiness(w, a.Status()) })}
	var g errgroup.Group
	g.Go(func() error { return members.Run(life) })
	g.Go(func() error { return grpcServer.Serve(listener) })
	g.Go(func() error {
		if err := health.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve health: %w", err)
		}
		return nil
	})
	err := a.Run(ctx)
	stop()
	grpcServer.Stop()
	_ = health.Close() // A graceful Shutdown is not needed, because no client waits for a response any more.
	if rest := g.Wait(); !errors.Is(rest, context.Canceled) {
		err = errors.Join(err, rest)
	}
	return err
}

// writeReadiness answers a health check with the same response as the readyz endpoint of ecs-agent.
func writeReadiness(w http.ResponseWriter, s agent.Status) {
	if !s.Connected {
		http.Error(w, "no session with a leader", http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintf(w, "ready, %d tasks, leader %s, last response %.1f s ago\n", s.Running, s.Leader, s.Contact.Seconds())
}

func controlAddrs(members *gossip.Members) ([]string, <-chan struct{}) {
	changed := members.ControlsChanged() // Get the channel before the list, so that no change is missed.
	var addrs []string
	for _, m := range members.Controls() {
		addrs = append(addrs, m.RPCAddr)
	}
	return addrs, changed
}
