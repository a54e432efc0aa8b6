// Package api is the HTTP API of a control node. New puts it together from three layers:
// the middleware, which authenticates, limits and records every request; the routes; and a
// small handler type for each resource, in a file named after the resource.
//
// Package codec parses and renders the JSON, package stream carries output and input, and
// package limit counts what callers use. Package e2b translates the calls of E2B's clients.
//
// The package does not schedule tasks. It declares what it needs of the control node as
// small interfaces. It starts no goroutine that outlives its request.
package api

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/api/e2b"
	"ecs/control/api/limit"
	"ecs/control/api/stream"
	"ecs/control/auth"
	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/history"
	"ecs/control/inputs"
	"ecs/control/objects"
	"ecs/control/state"
	"ecs/internal/task"
	"ecs/internal/telemetry"
)

// Config is what New needs.
type Config struct {
	Tasks     Tasks
	Queue     Queue // nil: Tasks decides alone, and refusals have the default Retry-After
	Batches   *batch.Service
	Files     *inputs.Keeper // nil: one without an object store
	Reader    Reader
	Explainer Explainer
	Room      *Room // nil: every task is expected to get a node soon
	Outputs   Outputs
	Inputs    Inputs
	Tunnels   Tunnels
	Cluster   Cluster
	Images    ImageStore
	Logs      Logs
	Webhooks  Webhooks
	Agents    Containers
	Keys      Keys
	Authority Authority
	Sealer    Sealer
	Auth      Authenticator
	Metrics   http.Handler // serves /metrics
	Log       *slog.Logger
	Now       func() time.Time // nil: time.Now
	NewID     func() task.ID
	Version   string
	History   *history.History // nil: an empty one
	Change    Change
	Objects   *objects.Store // nil: the cluster has no object store
	Monitor   *objects.Monitor
	Copier    *objects.Copier
	Cleaner   *objects.Cleaner

	// Policy returns the settings that are in effect now. Nil: no limits, and DefaultE2B.
	Policy   func() *Policy
	Settings Settings
	// CaughtUp reports whether the state has been up to date since the node started. Nil: it has.
	CaughtUp func() bool
	// Discard deletes the output of a finished task from the agent that has it. It may be nil.
	Discard func(context.Context, *task.Task) error
	// BackedUp is called when a snapshot was sent as a whole. It may be nil.
	BackedUp func()
	// OutputBudget limits the memory for output in the answers that are being sent to one owner, in
	// bytes; see limit.NewBudget. Default 64 MiB. Requests beyond it get status 503.
	OutputBudget int64
	// CapAdd are the capabilities that a task may request, in upper case and without
	// CAP_. Default: those that Docker gives every container.
	CapAdd []string
	// V1Memory is the memory of an API v1 task, in bytes. Default 1 GiB.
	V1Memory int64
	// Traces exports spans. If nil, a caller's trace context is passed on unchanged.
	Traces Traces
	// Audit receives a record of every change and every refused request. It may be nil.
	Audit *telemetry.Audit
	// Pages serves the dashboard. If it is nil, there is none.
	Pages Pages
	// Stats receives the metrics of the HTTP API. It may be nil.
	Stats *metrics.Metrics

	callLimits callLimits // tests shorten them
}

// Change commits a command, and waits until this node has applied it. Its errors begin with what.
type Change func(ctx context.Context, c state.Command, what string) error

// Handler serves the HTTP API of one control node.
type Handler struct {
	root        *middleware
	active      *activeRequests
	audit       *auditor
	pressure    *limit.Backpressure
	attachments *stream.Attachments
	v1Waiting   *v1Waiting
}

// New returns the handler for the HTTP port of a control node.
func New(cfg Config) *Handler {
	cfg.setDefaults()
	log := cfg.Log
	if keyring, ok := cfg.Auth.(*auth.Keyring); ok {
		keyring.LogTo(log)
	}
	view := &stateView{Reader: cfg.Reader, explainer: cfg.Explainer, log: log}
	output := stream.NewReader(view, cfg.Outputs)
	attachments := stream.NewAttachments(view, output, cfg.Inputs, log)
	callers, budget, pressure := limit.NewCallers(func() Limits { return cfg.Policy().Limits }), limit.NewBudget(cfg.OutputBudget), limit.NewBackpressure()
	audit := &auditor{stream: cfg.Audit, policy: cfg.Policy, mac: cfg.Sealer.MAC, refused: newRefusalSampler()}
	problems := &problemWriter{queue: cfg.Queue, log: log}
	submit := &submitter{tasks: cfg.Tasks, queue: cfg.Queue, state: view, sealer: cfg.Sealer, policy: cfg.Policy, objects: cfg.Objects,
		caughtUp: cfg.CaughtUp, callers: callers, pressure: pressure, audit: audit, newID: cfg.NewID, now: cfg.Now}
	room := cmp.Or(cfg.Room, ampleRoom())
	answers := &taskWriter{state: view, room: room, output: output, budget: budget, stats: stats{cfg.Stats}, stopping: attachments.Closing(), now: cfg.Now, log: log}
	boxes := &sandboxes{state: view, tunnels: cfg.Tunnels, room: room, stopping: attachments.Closing(), limits: cmp.Or(cfg.callLimits, defaultCallLimits), log: log}
	all := resources{
		status:      &statusHandler{version: cfg.Version, dashboard: cfg.Pages != nil, cluster: cfg.Cluster, state: view, exporter: cfg.Metrics},
		tasks:       &taskHandler{tasks: cfg.Tasks, state: view, submitter: submit, answers: answers, allowedCaps: cfg.CapAdd},
		batches:     &batchHandler{batches: cfg.Batches, keeper: cfg.Files, state: view, submitter: submit, answers: answers, problems: problems, allowedCaps: cfg.CapAdd, log: log},
		v1:          &v1Handler{submitter: submit, answers: answers, queue: cfg.Queue, output: output, memory: cfg.V1Memory, now: cfg.Now, log: log},
		output:      &outputHandler{state: view, output: output, agents: cfg.Outputs, log: log},
		input:       &inputHandler{state: view, files: cfg.Inputs, keeper: cfg.Files, attachments: attachments, audit: audit, log: log},
		sandboxes:   boxes,
		commands:    &commandHandler{budget: budget, audit: audit},
		files:       &fileHandler{budget: budget},
		ports:       &portHandler{attachments: attachments, audit: audit},
		nodes:       &nodeHandler{cluster: cfg.Cluster, state: view, history: cfg.History},
		overview:    &overviewHandler{cluster: cfg.Cluster, state: view, history: cfg.History, now: cfg.Now},
		links:       &linkHandler{change: cfg.Change, keys: cfg.Auth, state: view, now: cfg.Now},
		containers:  &containerHandler{agents: cfg.Agents, state: view},
		images:      &imageHandler{images: cfg.Images, state: view, policy: cfg.Policy, log: log},
		cluster:     &clusterHandler{cluster: cfg.Cluster, state: view, backedUp: cfg.BackedUp, log: log},
		settings:    &settingsHandler{settings: cfg.Settings, state: view},
		usage:       &usageHandler{state: view, now: cfg.Now},
		removal:     &removalHandler{state: view, change: cfg.Change, discard: cfg.Discard, log: log},
		keys:        &keyHandler{change: cfg.Change, keys: cfg.Keys, state: view, allowedCaps: cfg.CapAdd, log: log},
		tokens:      &tokenHandler{authority: cfg.Authority, state: view, log: log},
		join:        &joinHandler{authority: cfg.Authority, state: view, guesses: limit.New(limit.MaxCallers), log: log},
		revocations: &revocationHandler{authority: cfg.Authority, cluster: cfg.Cluster, state: view, log: log},
		logs:        &logHandler{logs: cfg.Logs, callers: callers},
		store:       &storeHandler{store: cfg.Objects, monitor: cfg.Monitor, copier: cfg.Copier, cleaner: cfg.Cleaner, state: view},
		webhooks:    &webhookHandler{webhooks: cfg.Webhooks, change: cfg.Change, state: view},
	}
	router, open := newRouter(all.routes(), problems)
	gate := &gate{keys: cfg.Auth, callers: callers, unread: limit.NewBudget(maxUnread),
		sessions: &sessions{keys: cfg.Auth, mac: cfg.Sealer.MAC, now: cfg.Now}, open: open}
	active := &activeRequests{keys: cfg.Auth, log: log, all: make(map[*activeRequest]struct{})}
	root := &middleware{next: router, gate: gate, active: active, discarder: newDiscarder(), problems: problems,
		observer: &observer{log: log, refusals: newRefusalSampler(), audit: audit, stats: stats{cfg.Stats}, traces: cfg.Traces},
		policy:   cfg.Policy, pressure: pressure, stopping: attachments.Closing(), now: cfg.Now, log: log}
	root.e2b = e2b.New(&e2bCluster{tasks: cfg.Tasks, change: cfg.Change, state: view, submitter: submit, sandboxes: boxes,
		sessions: gate.sessions, budget: budget, audit: audit, problems: problems, now: cfg.Now})
	if cfg.Pages != nil {
		root.pages = &pageHandler{render: cfg.Pages, router: router, gate: gate, sessions: gate.sessions, links: all.links, problems: problems}
		root.pages.addRoutes(router)
	}
	return &Handler{root: root, active: active, audit: audit, pressure: pressure, attachments: attachments, v1Waiting: &all.v1.waiting}
}

func (cfg *Config) setDefaults() {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Policy == nil {
		policy := &Policy{E2B: DefaultE2B()}
		cfg.Policy = func() *Policy { return policy }
	}
	if cfg.History == nil {
		cfg.History = history.New(cfg.Now)
	}
	if cfg.Files == nil {
		cfg.Files = inputs.NewKeeper(nil, nil, cfg.Log)
	}
	if cfg.OutputBudget <= 0 {
		cfg.OutputBudget = 64 << 20
	}
	if cfg.CapAdd == nil {
		cfg.CapAdd = task.DockerCaps()
	}
	if cfg.V1Memory <= 0 {
		cfg.V1Memory = task.DefaultV1Memory
	}
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.root.ServeHTTP(w, r) }

// Paced returns a listener that accepts connections slowly while the node is overloaded.
func (h *Handler) Paced(l net.Listener) net.Listener { return h.pressure.Paced(l) }

// EndLapsed ends requests in progress, including attachments, as soon as their keys are
// no longer valid. It returns when ctx ends.
func (h *Handler) EndLapsed(ctx context.Context) error { return h.active.watch(ctx) }

// Detach closes all attachments, waits for their end, and ends the long polls. Clients then
// use another node. http.Server.Shutdown does not do this, because it ignores WebSockets.
func (h *Handler) Detach() { h.attachments.Close() }

// AwaitHeld waits until no API v1 request waits for a task, or until ctx ends. It reports
// whether there were any.
func (h *Handler) AwaitHeld(ctx context.Context) (waited bool) { return h.v1Waiting.await(ctx) }

// Close calls Detach and writes how many audit records were left out. Call it last.
func (h *Handler) Close() {
	h.Detach()
	h.audit.flush(context.Background())
}

// These types of the subpackages are part of Config and of its interfaces.
type (
	Limits      = limit.Limits
	Registries  = codec.Registries
	Outputs     = stream.Outputs
	OutputChunk = stream.Chunk
	Input       = stream.Input
)
