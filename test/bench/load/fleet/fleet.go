// Package fleet runs many agents with in-memory engines in one process, to measure the
// control nodes alone. Everything except the engine and gossip is real: sessions with
// mutual TLS, leases, the spool, reports.
package fleet

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	_ "net/http/pprof" // on the default mux, which only -debug serves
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
	ClusterDir string   // of a dev cluster, whose authority signs the agents' certificates
	Controls   []string // gRPC addresses
	Agents     int
	Zones      []string
	Capacity   task.Capacity // of each agent
	Dir        string        // for the agents' spools; empty: the system's default
	Debug      string        // address for profiles, host:port; empty: none
	// Watches also gives each agent its two connections for revocations and gossip keys. When a control
	// node fails, their handshakes are more than this one process can do for thousands of agents.
	Watches bool
}

// LogFile, in Config.ClusterDir, gets the warnings and errors of all agents.
const LogFile = "fleet.log"

// Run runs the agents until ctx ends and all of them have left.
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
		go func() { _ = http.ListenAndServe(cfg.Debug, nil) }() // ends with the process
	}
	// The in-memory engines are not part of the measurement, so their garbage is
	// collected less often.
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
		// The handshakes of an agent take this long. Without a pause, thousands would time out in this one process.
		_ = wait.Sleep(ctx, 5*time.Millisecond) // the agents check ctx
	}
	running.Wait()
	close(failed)
	var all []error
	for err := range failed {
		all = append(all, err)
	}
	return errors.Join(all...)
}

// watchDelays warns when goroutines wait long for the CPU. That delays all agents at once, which can't
// happen to agents on machines of their own.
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
	// 200 agents would read the kernel's boot time continuously. The machine does not
	// sleep during the measurement, so a monotonic clock is enough.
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
		OutputAddr: "127.0.0.1:9", // not used: the output of the programs fits into the replicated state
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
		watches.Go(func() { _ = revoked.Run(ctx) }) // both return only when ctx ends
		watches.Go(func() { _ = rings.Run(ctx) })
		return a.Run(ctx)
	}, nil
}
