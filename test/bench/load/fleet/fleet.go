// Package fleet runs many agents in one process, so that a benchmark can put load on the control nodes. The agents use
// a fake, in-memory container engine and do not gossip. Everything else is real, including the sessions with mutual
// TLS, the leases, the stored output and the status reports.
package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	_ "net/http/pprof" // This import adds handlers to the default mux, which is served only with -debug.
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"

	"google.golang.org/grpc"

	"ecs/agent"
	"ecs/agent/images/imagestest"
	"ecs/agent/runtime/fake"
	"ecs/agent/spool"
	"ecs/internal/gossip"
	"ecs/internal/node"
	"ecs/internal/pki"
	"ecs/internal/pki/clusterfiles"
	"ecs/internal/task"
	"ecs/internal/telemetry/measure"
	"ecs/internal/wait"
	"ecs/proto/ecs/v1/rpc"
)

// Config is the configuration of a fleet. All fields except Dir, Debug and Watches are required.
type Config struct {
	// ClusterDir is the directory of a dev cluster, whose certificate authority signs the agents' certificates.
	ClusterDir string
	Controls   []string // Controls lists the gRPC addresses of the control nodes.
	Agents     int
	Zones      []string
	Capacity   task.Capacity // Capacity is the capacity of each agent.
	// Dir is where the agents store task output. The default is the system's temporary directory.
	Dir   string
	Debug string // Debug is the host:port that serves pprof profiles. If it is empty, none are served.
	// Watches makes each agent watch for revoked certificates and new gossip keys, as a real agent does. That takes two
	// more connections per agent. Leave it unset for thousands of agents, because their one process would be too slow
	// to reopen so many connections when a control node fails.
	Watches bool
}

// LogFile is the name of the file in Config.ClusterDir that receives the warnings and errors of all agents.
const LogFile = "fleet.log"

// Run runs the agents until ctx ends, and returns once all of them have shut down.
func Run(ctx context.Context, cfg Config) error {
	ca, err := clusterfiles.OpenCA(cfg.ClusterDir)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(cfg.Dir, "ecs-fleet-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if cfg.Debug != "" {
		go func() { _ = http.ListenAndServe(cfg.Debug, nil) }() // The server runs until the process exits.
	}
	// Run the garbage collector less often than usual, so that the simulated agents use less CPU time. The benchmark is
	// meant to measure the control nodes, not these agents.
	debug.SetGCPercent(400)
	file, err := os.Create(filepath.Join(cfg.ClusterDir, LogFile))
	if err != nil {
		return err
	}
	defer file.Close()
	log := slog.New(slog.NewJSONHandler(file, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var running sync.WaitGroup
	running.Go(func() { watchDelays(ctx, log) })
	failed := make(chan error, cfg.Agents)
	for i := range cfg.Agents {
		run, err := newAgent(cfg, ca, i, filepath.Join(dir, fmt.Sprint(i)), log)
		if err != nil {
			return err
		}
		running.Go(func() { failed <- run(ctx) })
		// The agents start one by one, with a pause that is about as long as one agent's TLS handshakes. Without the
		// pause, thousands of concurrent handshakes in this one process would time out.
		_ = wait.Sleep(ctx, 5*time.Millisecond) // The error is ignored, because the agents check ctx.
	}
	running.Wait()
	close(failed)
	var all []error
	for err := range failed {
		all = append(all, err)
	}
	return errors.Join(all...)
}

// watchDelays logs a warning when this process is so short of CPU time that a timer fires over a second late. Such a
// delay hits all agents at once, which would not happen to real agents on separate machines. It therefore distorts the
// benchmark.
func watchDelays(ctx context.Context, log *slog.Logger) {
	const every, tolerable = 100 * time.Millisecond, time.Second
	for began := time.Now(); wait.Sleep(ctx, every) == nil; began = time.Now() {
		if late := time.Since(began) - every; late > tolerable {
			log.Warn("the benchmark is at fault: the one process of all agents lacks CPU time", "err", "a timer was late by "+late.Round(time.Millisecond).String())
		}
	}
}

// newAgent returns the function that runs one agent until its context ends.
func newAgent(cfg Config, ca *pki.CA, i int, dir string, log *slog.Logger) (func(context.Context) error, error) {
	name := fmt.Sprintf("fleet%04d", i)
	cert, key, err := ca.Issue(pki.Identity{Cluster: ca.Cluster(), Role: pki.RoleAgent, ID: name}, []string{"127.0.0.1"}, time.Now(), 24*time.Hour)
	if err != nil {
		return nil, err
	}
	identity, err := pki.NewNode(ca.CertPEM(), cert, key)
	if err != nil {
		return nil, err
	}
	files, err := spool.Open(dir, 1<<30, log)
	if err != nil {
		return nil, err
	}
	engine := fake.NewEngine()
	// A real agent reads CLOCK_BOOTTIME from the kernel, which is costly with hundreds of agents in one process. Go's
	// monotonic clock is enough here, because the machine is not suspended during the benchmark.
	began := time.Now()
	now := func() time.Duration { return time.Since(began) }
	engine.SetClock(now)
	dial := node.Dialer(identity, pki.RoleControl, rpc.AgentDialOptions()...)
	never := make(chan struct{})
	keys, err := gossip.NewKeyring(gossip.Ring{Keys: [][]byte{make([]byte, 32)}}, func(gossip.Ring) error { return nil })
	if err != nil {
		return nil, err
	}
	controls := func() []string { return cfg.Controls }
	revoked := &node.RevocationWatch{Node: identity, Controls: controls, Dial: dial, Log: log}
	rings := &node.RingWatch{Keys: keys, Controls: controls, Dial: dial, Log: log}
	a := agent.New(agent.Config{
		ID: task.NodeID(name), Name: name, Zone: cfg.Zones[i%len(cfg.Zones)], Version: "fleet", Capacity: cfg.Capacity,
		// OutputAddr is a dummy address. The programs print so little that their output is sent with the result, so no
		// control node connects to fetch it.
		OutputAddr: "127.0.0.1:9",
		Runtime:    engine, Images: imagestest.New(), Spool: files,
		Controls: func() ([]string, <-chan struct{}) { return cfg.Controls, never },
		Dial:     func(_ context.Context, addr string) (*grpc.ClientConn, error) { return dial(addr) },
		Now:      now, Grace: -1, Log: log, Metrics: measure.Discard(),
	})
	if !cfg.Watches {
		return a.Run, nil
	}
	return func(ctx context.Context) error {
		var watches sync.WaitGroup
		defer watches.Wait()
		watches.Go(func() { _ = revoked.Run(ctx) }) // Both watches return only when ctx ends.
		watches.Go(func() { _ = rings.Run(ctx) })
		return a.Run(ctx)
	}, nil
}
