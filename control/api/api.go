// Package api is the HTTP API of a control node. It has the server, the middleware, which authenticates, limits and
// records every request, and the list of the resources. Only package control imports it.
//
// Each resource is a package below this one, with its routes, its handlers and the interface that it needs. No
// resource imports another. What they share is in the packages route, stream, porttoken and connection.
package api

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"net/http"

	"github.com/armon/go-metrics"

	"ecs/control/api/batches"
	"ecs/control/api/cluster"
	"ecs/control/api/connection"
	"ecs/control/api/dashboard"
	"ecs/control/api/dashboard/session"
	"ecs/control/api/docs"
	"ecs/control/api/e2b"
	"ecs/control/api/e2b/code"
	"ecs/control/api/e2b/envd"
	"ecs/control/api/e2b/lifecycle"
	e2bsecrets "ecs/control/api/e2b/secrets"
	"ecs/control/api/e2b/templates"
	identityroutes "ecs/control/api/identity"
	"ecs/control/api/images"
	"ecs/control/api/join"
	"ecs/control/api/keys"
	"ecs/control/api/login"
	"ecs/control/api/logs"
	"ecs/control/api/network"
	"ecs/control/api/nodes"
	"ecs/control/api/overview"
	"ecs/control/api/ports"
	"ecs/control/api/porttoken"
	"ecs/control/api/route"
	"ecs/control/api/sandboxes"
	"ecs/control/api/secrets"
	"ecs/control/api/store"
	"ecs/control/api/stream"
	"ecs/control/api/tasks"
	"ecs/control/api/usage"
	v1 "ecs/control/api/v1"
	"ecs/control/api/webhooks"
	"ecs/control/auth"
	"ecs/control/auth/identity"
	"ecs/control/auth/idtoken"
	"ecs/control/batch/schedule"
	"ecs/control/intake"
	"ecs/control/limit"
	"ecs/control/observe/history"
	"ecs/control/sandbox"
	"ecs/control/state"
	storedimages "ecs/control/store/images"
	"ecs/control/store/inputs"
	"ecs/control/store/objects"
	"ecs/control/view"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/internal/telemetry/measure"
)

// Agents calls the agents of tasks; see relay.Relay.
type Agents interface {
	stream.Outputs
	tasks.Inputs
	nodes.Agents
	lifecycle.Meter
	Discard(context.Context, *task.Task) error
}

// Services are the parts of a control node that the API calls. Package control creates them, and all its handlers share them.
type Services struct {
	State      *view.View
	Change     func(ctx context.Context, c state.Command, what string) error
	Admission  *intake.Admission
	Tasks      intake.Changer
	Queue      route.Queue   // nil: Admission decides alone, and refusals have the default Retry-After
	ResultRead func(task.ID) // see room.Receipts.Add; may be nil
	Sandboxes  *sandbox.Service
	Schedules  *schedule.Service
	Agents     Agents
	Images     images.Backend
	Webhooks   webhooks.Backend
	Memory     *limit.Budget // for the answers that are being sent

	Files        *inputs.Keeper
	StoredImages *storedimages.Service
	Monitor      *objects.Monitor
	Copier       *objects.Copier
	Cleaner      *objects.Cleaner
	Backups      cluster.Backups

	Cluster   cluster.Reporter
	Roster    nodes.Roster
	Keys      keys.Backend
	KeyUsed   func(key string) // is called for each admitted request, and must not block
	Authority join.Authority
	Issuer    *identity.Issuer
	Upgrader  cluster.Upgrader
	Settings  cluster.Settings
	Rotate    func(ctx context.Context, by string) error
	Version   string

	IDTokens  *idtoken.Verifier
	OwnIssuer func() string // returns the issuer of the tokens of tasks; may be nil

	History *history.History
	Logs    logs.Backend
	Log     *slog.Logger
	Audit   *telemetry.Audit // nil: there is no audit log
	Traces  Traces           // nil: a caller's trace context is passed on unchanged
	Stats   *metrics.Metrics // receives the metrics of the HTTP API; may be nil
	Metrics http.Handler     // serves /metrics
}

// Handler serves the HTTP API on one port or socket.
type Handler struct {
	middleware
	attachments *stream.Attachments
	v1Waiting   v1.Waiting
}

// New returns a handler that checks its callers with an Authenticator. It panics if the declaration of a route is not valid.
func New(s Services, callers auth.Authenticator) *Handler {
	s.Stats = cmp.Or(s.Stats, measure.Discard())
	env := s.env()
	output := stream.NewReader(s.State, s.Agents, s.Log)
	batchRoutes := &batches.Resource{Env: env, Batches: s.State.Batches, Schedules: s.Schedules, Keeper: s.Files, Tries: s.Webhooks.Tries, Output: output}
	h := &Handler{attachments: stream.NewAttachments(s.State, output, s.Agents, s.State.Stopping, s.Log)}
	gate := &route.Gate{Keys: callers, Callers: limit.NewCallers(func() limit.Limits { return env.Policy().Limits })}
	tokens := auth.Signer{Keys: callers, MAC: s.Admission.Sealer.MAC}
	sessions := &session.Sessions{Env: env, Tokens: tokens}

	// These are the resources of the API itself, which proto/api/openapi.yaml describes.
	own := newRouter(ownProtocol(gate, env,
		&docs.Resource{Version: s.Version, Dashboard: session.Path},
		&tasks.Resource{Env: env, Tasks: s.Tasks, Inputs: s.Agents, Agents: s.Agents, Output: output, Attachments: h.attachments, Keeper: s.Files, Discard: s.Agents.Discard},
		&sandboxes.Resource{Env: env, Attachments: h.attachments},
		sandboxes.Saving{Env: env},
		&network.Resource{Env: env},
		&ports.Links{Env: env, Tokens: porttoken.Signer(tokens)},
		batchRoutes,
		&batches.Schedules{Env: env, Batches: batchRoutes},
		&webhooks.Resource{Env: env, Backend: s.Webhooks},
		&overview.Resource{Env: env, Cluster: s.Cluster, History: s.History, Schedules: s.Schedules},
		&usage.Resource{Env: env},
		&logs.Resource{Env: env, Logs: s.Logs, Callers: gate.Callers},
		&nodes.Resource{Env: env, Roster: s.Roster, Agents: s.Agents, Cluster: s.Cluster, History: s.History},
		&images.Resource{Env: env, Images: s.Images},
		&images.Stored{Env: env, Images: s.StoredImages},
		&images.Logins{Env: env, Seal: s.Admission.Sealer.Seal},
		&secrets.Resource{Env: env},
		&identityroutes.Resource{Env: env, Issuer: s.Issuer},
		&store.Resource{Env: env, Store: s.Admission.Objects, Monitor: s.Monitor, Copier: s.Copier, Cleaner: s.Cleaner},
		&cluster.Resource{Env: env, Cluster: s.Cluster, Upgrader: s.Upgrader, Settings: s.Settings, Metrics: s.Metrics, Rotate: s.Rotate, Backups: s.Backups},
		&keys.Resource{Env: env, Keys: s.Keys},
		&login.Resource{Env: env, Gate: gate, Verifier: s.IDTokens, MAC: tokens.MAC, OwnIssuer: s.OwnIssuer,
			Syncs: limit.New(limit.MaxCallers)},
		&join.Resource{Env: env, Authority: s.Authority, Cluster: s.Cluster, Guesses: limit.New(limit.MaxCallers)},
		&v1.Resource{Env: env, Output: output, Cluster: s.Cluster, Version: s.Version, Waiting: &h.v1Waiting},
		sessions,
	))
	proxy := &ports.Proxy{Env: env, Gate: gate, Tokens: porttoken.Signer(tokens), Traffic: ports.NewTraffic(env.Policy)}
	pages := &dashboard.Dashboard{API: own.findAndServe, Gate: gate, Sessions: sessions, Problems: env.Problems, Log: s.Log, Version: s.Version}
	foreign := &e2b.Env{Env: env, Gate: gate, Tokens: tokens}
	inside := &envd.Resource{Env: foreign}
	boxes := &lifecycle.Resource{Env: foreign, Tasks: s.Tasks, Meter: s.Agents}
	built := &templates.Resource{Env: foreign, Images: s.StoredImages}
	stored := &e2bsecrets.Resource{Env: foreign}

	h.middleware = middleware{env: env, admitter: newAdmitter(gate), keyUsed: s.KeyUsed,
		routers: []*router{newRouter(proxy.Protocol()), newRouter(inside.Protocol(code.Routes(foreign))), newRouter(pages.Protocol()),
			newRouter(boxes.Protocol()), newRouter(built.Protocol()), newRouter(stored.Protocol()), own},
		active:   &activeRequests{keys: callers, log: s.Log, all: make(map[*activeRequest]struct{})},
		observer: &observer{log: s.Log, refusals: route.NewSampler(), audit: env.Audit, stats: s.Stats, traces: s.Traces}}
	return h
}

// env returns what all resources of one handler share.
func (s *Services) env() *route.Env {
	audit := &route.Auditor{Stream: s.Audit, Policy: s.Admission.Policy, MAC: s.Admission.Sealer.MAC,
		Refused: route.NewSampler(), Reads: limit.New(limit.MaxCallers)}
	known := &route.View{View: s.State, Audit: audit}
	return &route.Env{State: known, Secrets: &route.Secrets{State: known, Change: s.Change, Box: s.Admission.Sealer}, Change: s.Change, Policy: s.Admission.Policy, Now: s.Admission.Now,
		Submitter: &route.Submitter{Admission: s.Admission, Queue: s.Queue, ResultRead: s.ResultRead,
			Pressure: connection.NewBackpressure(), Audit: audit, Stats: s.Stats},
		Sandboxes: s.Sandboxes, Problems: &route.Problems{Queue: s.Queue, Log: s.Log}, Memory: s.Memory, Audit: audit, Log: s.Log}
}

// Paced returns a listener that accepts connections slowly while the node is overloaded.
func (h *Handler) Paced(l net.Listener) net.Listener { return h.env.Submitter.Pressure.Paced(l) }

// EndLapsed ends requests in progress, including attachments, as soon as their keys are
// no longer valid. It returns when ctx ends.
func (h *Handler) EndLapsed(ctx context.Context) error { return h.active.watch(ctx) }

// AwaitHeld waits until no API v1 request waits for a task, or until ctx ends. It reports
// whether there were any.
func (h *Handler) AwaitHeld(ctx context.Context) (waited bool) { return h.v1Waiting.Await(ctx) }

// Close waits for the attachments, which http.Server.Shutdown ignores because they are WebSockets, and writes how many audit
// records were left out. Call it last, after the channel Services.State.Stopping was closed.
func (h *Handler) Close() {
	h.attachments.Close()
	h.env.Audit.Flush(context.Background())
}
