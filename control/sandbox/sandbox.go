// Package sandbox launches, pauses, resumes, moves, commits and forks sandboxes, and manages their networks. It is independent of the HTTP
// API, whose handlers only translate requests and responses. A handler must first check that its caller may use the task.
//
// All methods may be called concurrently on any control node. Errors that a caller can act on are *task.Error, *api.Problem
// or *StartError. The package internal/sandbox has the protocol of the calls into a container.
package sandbox

import (
	"context"
	"log/slog"

	"ecs/control/intake"
	"ecs/control/limit"
	"ecs/control/sandbox/interpreter"
	"ecs/control/sandbox/pause"
	"ecs/control/sandbox/templates"
	"ecs/control/sandbox/tunnel"
	"ecs/control/state"
	"ecs/control/store/images"
	"ecs/control/view"
	"ecs/internal/objectstore"
	"ecs/internal/task"
)

// Agents calls the agents of running tasks; see relay.Relay.
type Agents interface {
	tunnel.Agents
	AwaitHosts(ctx context.Context, t *task.Task, version uint64) ([]task.RefusedHost, error)
}

// Config holds the parts of the control node that this package depends on.
type Config struct {
	State     *view.View
	Change    func(ctx context.Context, c state.Command, what string) error // see peer.Client
	Admission *intake.Admission
	Tasks     intake.Changer
	Images    *images.Service
	// Space returns the space of the object store. It may be nil.
	Space  func() objectstore.Space
	Agents Agents
	Saves  pause.Agents
	Limits tunnel.Limits
	Memory *limit.Budget // limits the memory for results of the code interpreter
	Log    *slog.Logger
}

// Service holds the parts that work with sandboxes. A control node has one.
type Service struct {
	Launcher    *Launcher
	Lifecycle   *Lifecycle
	Network     *Network
	Pauses      *pause.Service
	Dialer      *tunnel.Dialer
	Ports       *tunnel.Pool
	Interpreter *interpreter.Service
	Builder     *templates.Builder
}

// New returns a Service. It does no I/O.
func New(cfg Config) *Service {
	committer := &images.Committer{Images: cfg.Images, Agents: cfg.Saves}
	s := &Service{Network: &Network{&cfg}}
	room := &images.UnaskedRoom{State: cfg.State, Space: cfg.Space,
		Limit: func() int64 { return int64(cfg.Admission.Policy().MaxDefaultPauses) }}
	s.Pauses = &pause.Service{State: cfg.State, Change: cfg.Change, Committer: committer, Room: room, Agents: cfg.Saves, Log: cfg.Log}
	s.Dialer = tunnel.NewDialer(cfg.State, cfg.Agents, cfg.Limits, cfg.Log)
	s.Pauses.HasWork = s.Dialer.HasWork
	s.Lifecycle = &Lifecycle{Config: &cfg, dialer: s.Dialer, pauses: s.Pauses}
	s.Dialer.Resume, s.Dialer.AskStart = s.Lifecycle.Resume, templates.AskStart
	s.Launcher = &Launcher{Config: &cfg, dialer: s.Dialer, lifecycle: s.Lifecycle}
	s.Dialer.CheckRestart = s.Launcher.AwaitRestart
	s.Ports = tunnel.NewPool(s.Dialer)
	s.Interpreter = &interpreter.Service{Commands: s.Dialer.Client, Ports: s.Ports.To, MAC: cfg.Admission.Sealer.MAC, Memory: cfg.Memory}
	s.Builder = &templates.Builder{State: cfg.State, Dialer: s.Dialer, Committer: committer, Change: cfg.Change, Log: cfg.Log}
	return s
}

// Close ends the builds of this node and its idle connections to ports. Call it after the last request, and while the node
// can still write to the log.
func (s *Service) Close() {
	s.Builder.Close()
	s.Ports.Close()
}
