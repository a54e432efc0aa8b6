// Package api is the HTTP API of a control node. It has the server, the middleware, which authenticates, limits and
// records every request, and the list of the resources. Only package control imports it.
//
// Each resource is a package below this one, with its routes, its handlers and the interface that it needs. No
// resource imports another. What they share is in the packages route, stream, tunnel, porttoken and connection.
package api

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/api/batches"
	"ecs/control/api/cluster"
	"ecs/control/api/connection"
	"ecs/control/api/dashboard"
	"ecs/control/api/dashboard/session"
	"ecs/control/api/docs"
	"ecs/control/api/e2b"
	"ecs/control/api/images"
	"ecs/control/api/join"
	"ecs/control/api/keys"
	"ecs/control/api/logs"
	"ecs/control/api/network"
	"ecs/control/api/nodes"
	"ecs/control/api/overview"
	"ecs/control/api/ports"
	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/api/sandboxes"
	"ecs/control/api/store"
	"ecs/control/api/stream"
	"ecs/control/api/tasks"
	"ecs/control/api/tunnel"
	"ecs/control/api/usage"
	v1 "ecs/control/api/v1"
	"ecs/control/api/webhooks"
	"ecs/control/auth"
	"ecs/control/batch"
	"ecs/control/cluster/settings"
	"ecs/control/intake"
	"ecs/control/limit"
	"ecs/control/observe/history"
	"ecs/control/sandbox/interpreter"
	"ecs/control/sandbox/pause"
	"ecs/control/sandbox/templates"
	"ecs/control/state"
	storedimages "ecs/control/store/images"
	"ecs/control/store/inputs"
	"ecs/control/store/objects"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// Config is what New needs.
type Config struct {
	Reader    route.Reader
	Explainer route.Explainer
	Change    func(ctx context.Context, c state.Command, what string) error
	Auth      auth.Authenticator
	Sealer    intake.Sealer
	Policy    func() *settings.Policy // the settings that are in effect now; nil: no limits
	CaughtUp  func() bool             // whether the state has been up to date since the node started; nil: it has
	CanGrow   func() bool             // whether a scaler can add a machine now; nil: there is none
	Now       func() time.Time        // nil: time.Now
	NewID     func() task.ID
	Version   string

	Tasks interface {
		intake.Committer
		tasks.Backend
	}
	Queue     route.Queue // nil: Tasks decides alone, and refusals have the default Retry-After
	Batches   *batch.Service
	Files     *inputs.Keeper
	Outputs   stream.Outputs
	Inputs    tasks.Inputs
	Discard   func(context.Context, *task.Task) error
	Tunnels   tunnel.Agents
	Agents    nodes.Agents
	Meter     e2b.Meter
	Networks  network.Agents
	Roster    nodes.Roster
	History   *history.History
	Images    images.Backend
	Logs      logs.Backend
	Webhooks  Webhooks
	Keys      keys.Backend
	Authority join.Authority
	Cluster   cluster.Reporter
	Upgrader  cluster.Upgrader
	Settings  cluster.Settings
	Rotate    func(ctx context.Context, by string) error
	Objects   *objects.Store // nil: the cluster has no object store
	Monitor   *objects.Monitor
	Copier    *objects.Copier
	Cleaner   *objects.Cleaner

	StoredImages *storedimages.Service
	Saves        pause.Agents

	Log     *slog.Logger
	Audit   *telemetry.Audit // nil: there is no audit log
	Traces  Traces           // nil: a caller's trace context is passed on unchanged
	Stats   *metrics.Metrics // receives the metrics of the HTTP API; may be nil
	Metrics http.Handler     // serves /metrics

	// OutputBudget limits the memory for output in the answers that are being sent to one owner, in
	// bytes; see limit.NewBudget. The default is 64 MiB. Requests beyond it get status 503.
	OutputBudget int64
	CallLimits   tunnel.Limits // the zero value means tunnel.DefaultLimits
}

// Webhooks is what the API needs of the sender of webhooks.
type Webhooks = webhooks.Backend

// Handler serves the HTTP API of one control node.
type Handler struct {
	middleware
	attachments *stream.Attachments
	builder     *templates.Builder
	pool        *tunnel.Pool
	v1Waiting   v1.Waiting
}

// New returns the handler for the HTTP port of a control node. It panics if the declaration of a route is not valid.
func New(cfg Config) *Handler {
	cfg.setDefaults()
	if keyring, ok := cfg.Auth.(*auth.Keyring); ok {
		keyring.LogTo(cfg.Log)
	}
	env := cfg.env()
	output := stream.NewReader(env.State, cfg.Outputs, cfg.Log)
	h := &Handler{attachments: stream.NewAttachments(env.State, output, cfg.Inputs, cfg.Log)}
	env.State.Stopping = h.attachments.Closing()
	gate := &route.Gate{Keys: cfg.Auth, Callers: limit.NewCallers(func() limit.Limits { return cfg.Policy().Limits })}
	dialer := &tunnel.Dialer{State: env.State, Agents: cfg.Tunnels, Limits: cmp.Or(cfg.CallLimits, tunnel.DefaultLimits), Log: cfg.Log}
	lifecycle := &sandboxes.Lifecycle{Env: env, Dialer: dialer,
		Pauses: &pause.Service{State: env.State, Change: cfg.Change, Images: cfg.StoredImages, Agents: cfg.Saves, Log: cfg.Log}}
	dialer.Resume = lifecycle.Resume
	pool := tunnel.NewPool(dialer)
	h.pool = pool
	code := &interpreter.Service{Commands: dialer.Client, Ports: pool.To, MAC: cfg.Sealer.MAC, Memory: env.Memory}
	tokens := auth.Signer{Keys: cfg.Auth, MAC: cfg.Sealer.MAC}
	proxy := &ports.Proxy{Env: env, Gate: gate, Tokens: porttoken.Signer(tokens), Pool: pool, Traffic: ports.NewTraffic(cfg.Policy)}
	networks := &network.Resource{Env: env, Agents: cfg.Networks}
	sessions := &session.Sessions{Env: env, Tokens: tokens}

	// These are the resources of the API itself, which proto/api/openapi.yaml describes.
	own := newRouter(ownProtocol(gate, env,
		&docs.Resource{Version: cfg.Version, Dashboard: session.Path},
		&tasks.Resource{Env: env, Tasks: cfg.Tasks, Inputs: cfg.Inputs, Agents: cfg.Outputs, Output: output, Attachments: h.attachments, Keeper: cfg.Files, Discard: cfg.Discard},
		&sandboxes.Resource{Env: env, Dialer: dialer, Interpreter: code, Attachments: h.attachments},
		sandboxes.Saving{Lifecycle: lifecycle},
		networks,
		&ports.Links{Env: env, Tokens: porttoken.Signer(tokens), NotRunning: dialer.NotRunning},
		&batches.Resource{Env: env, Batches: cfg.Batches, Keeper: cfg.Files, Tries: cfg.Webhooks.Tries, Output: output},
		&webhooks.Resource{Env: env, Backend: cfg.Webhooks},
		&overview.Resource{Env: env, Cluster: cfg.Cluster, History: cfg.History},
		&usage.Resource{Env: env},
		&logs.Resource{Logs: cfg.Logs, Callers: gate.Callers},
		&nodes.Resource{Env: env, Roster: cfg.Roster, Agents: cfg.Agents, Cluster: cfg.Cluster, History: cfg.History},
		&images.Resource{Env: env, Images: cfg.Images},
		&images.Stored{Env: env, Images: cfg.StoredImages},
		&images.Logins{Env: env, Seal: cfg.Sealer.Seal},
		&store.Resource{Env: env, Store: cfg.Objects, Monitor: cfg.Monitor, Copier: cfg.Copier, Cleaner: cfg.Cleaner},
		&cluster.Resource{Env: env, Cluster: cfg.Cluster, Upgrader: cfg.Upgrader, Settings: cfg.Settings, Metrics: cfg.Metrics, Rotate: cfg.Rotate},
		&keys.Resource{Env: env, Keys: cfg.Keys},
		&join.Resource{Env: env, Authority: cfg.Authority, Cluster: cfg.Cluster, Guesses: limit.New(limit.MaxCallers)},
		&v1.Resource{Env: env, Output: output, Cluster: cfg.Cluster, Version: cfg.Version, Waiting: &h.v1Waiting},
		sessions,
	))
	pages := &dashboard.Dashboard{API: own.findAndServe, Gate: gate, Sessions: sessions, Problems: env.Problems, Log: cfg.Log, Version: cfg.Version}
	foreign := &e2b.Resource{Env: env, Tasks: cfg.Tasks, Saver: lifecycle, Hosts: networks, Meter: cfg.Meter, Dialer: dialer, Interpreter: code, Gate: gate, Tokens: tokens}

	h.builder = &templates.Builder{Images: cfg.StoredImages, Agents: cfg.Saves, Change: cfg.Change, Log: cfg.Log, Stopping: env.State.Stopping}
	built := &e2b.Templates{Resource: foreign, Builder: h.builder}

	h.middleware = middleware{env: env, admitter: newAdmitter(gate.Callers),
		routers: []*router{newRouter(proxy.Protocol()), newRouter(foreign.Inside()), newRouter(pages.Protocol()),
			newRouter(foreign.Lifecycle()), newRouter(built.Protocol()), own},
		active:   &activeRequests{keys: cfg.Auth, log: cfg.Log, all: make(map[*activeRequest]struct{})},
		observer: &observer{log: cfg.Log, refusals: route.NewSampler(), audit: env.Audit, stats: cfg.Stats, traces: cfg.Traces}}
	return h
}

func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Policy == nil {
		cfg.Policy = func() *settings.Policy { return &settings.Policy{E2B: settings.DefaultE2B()} }
	}
	if cfg.CanGrow == nil {
		cfg.CanGrow = func() bool { return false }
	}
	cfg.Stats = cmp.Or(cfg.Stats, telemetry.Discard())
}

// env creates the parts that all resources share.
func (cfg *Config) env() *route.Env {
	view := &route.View{Reader: cfg.Reader, Explainer: cfg.Explainer, Batches: cfg.Batches, CanGrow: cfg.CanGrow, Log: cfg.Log}
	audit := &route.Auditor{Stream: cfg.Audit, Policy: cfg.Policy, MAC: cfg.Sealer.MAC, Refused: route.NewSampler()}
	admission := &intake.Admission{State: view, Tasks: cfg.Tasks, Batches: cfg.Batches, Sealer: cfg.Sealer, Objects: cfg.Objects,
		Policy: cfg.Policy, CaughtUp: cfg.CaughtUp, NewID: cfg.NewID, Now: cfg.Now}
	return &route.Env{State: view, Change: cfg.Change, Policy: cfg.Policy, Audit: audit, Now: cfg.Now, Log: cfg.Log,
		Submitter: &route.Submitter{Admission: admission, Queue: cfg.Queue, Pressure: connection.NewBackpressure(), Audit: audit, Stats: cfg.Stats},
		Problems:  &route.Problems{Queue: cfg.Queue, Log: cfg.Log},
		Memory:    limit.NewBudget(cmp.Or(cfg.OutputBudget, 64<<20))}
}

// Paced returns a listener that accepts connections slowly while the node is overloaded.
func (h *Handler) Paced(l net.Listener) net.Listener { return h.env.Submitter.Pressure.Paced(l) }

// EndLapsed ends requests in progress, including attachments, as soon as their keys are
// no longer valid. It returns when ctx ends.
func (h *Handler) EndLapsed(ctx context.Context) error { return h.active.watch(ctx) }

// Detach closes all attachments, waits for their end, and ends the long polls. Clients then
// use another node. http.Server.Shutdown does not do this, because it ignores WebSockets.
func (h *Handler) Detach() { h.attachments.Close() }

// AwaitHeld waits until no API v1 request waits for a task, or until ctx ends. It reports
// whether there were any.
func (h *Handler) AwaitHeld(ctx context.Context) (waited bool) { return h.v1Waiting.Await(ctx) }

// Close calls Detach, ends the builds of this node, and writes how many audit records were left out. Call it last.
func (h *Handler) Close() {
	h.Detach()
	h.builder.Close()
	h.pool.Close()
	h.env.Audit.Flush(context.Background())
}
