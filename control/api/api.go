// Package api is the HTTP API of a control node: routes, validation of requests, and
// answers.
//
// It does not schedule tasks. It declares what it needs of the control node as small
// interfaces, which package control implements. It starts no goroutine that outlives its
// request.
package api

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"time"

	"github.com/armon/go-metrics"

	"ecs/control/auth"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// Tasks submits and stops tasks. Errors that a caller can act on are *task.Error.
type Tasks interface {
	// Submit commits a new task. existed is true if an earlier request with the same
	// idempotency key created the returned task. quota is how many tasks of its owner may
	// wait for a node; 0 is no limit.
	Submit(ctx context.Context, t *task.Task, quota int) (committed *task.Task, existed bool, err error)
	// Stop requests that a task ends with the given outcome. An empty owner stands for an
	// operator, who may stop any task. grace replaces that of the task; see
	// task.Task.StopGrace.
	Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error)
}

// Queue tells whether there is room for another task.
type Queue interface {
	// Refuse returns an error if there is no room for a new task of the owner. key is the
	// idempotency key of the request, or "". Without an error the task may still be refused
	// later.
	Refuse(owner, key string, quota int) error
	// RetryAfter returns when a caller should try again whose task was refused with
	// task.CodeQueueFull, task.CodeQuota or task.CodeBusy.
	RetryAfter(owner string, code task.Code) time.Duration
}

// Reader reads the replicated state as this node has it.
type Reader interface {
	Snapshot() *state.Snapshot
	// Sync waits until Snapshot includes everything that was committed before the call.
	Sync(ctx context.Context) error
	// CatchUp waits until Snapshot includes the log entry with this index.
	CatchUp(ctx context.Context, index uint64) error
}

// Explainer reports why a pending task waits, and its position in the queue.
type Explainer interface {
	Explain(ctx context.Context, id task.ID) (because string, position int, err error)
}

// OutputChunk is a part of a stream.
type OutputChunk struct {
	Offset    int64
	Data      []byte // valid until send returns
	End       bool   // this is the last chunk of the stream
	Truncated bool
	Bytes     int64 // how many bytes the program wrote; set with End
}

// Outputs reads the output of running attempts and finished tasks. For finished tasks it
// also reads the stream api.OutputsTar, the files that the task left. With limit 0 it
// reads to the end. With follow it returns when the stream of the current attempt ends.
// If the output no longer exists, the error is a *task.Error with CodeOutputLost.
type Outputs interface {
	Output(ctx context.Context, t *task.Task, stream string, offset, limit int64, follow bool, send func(OutputChunk) error) error
	// Attached is Output with follow for an attached client. It also reads what is not kept,
	// and the program waits for it. If it does not wait any longer, a later chunk starts after
	// the end of the previous one.
	Attached(ctx context.Context, t *task.Task, stream string, offset int64, send func(OutputChunk) error) error
}

// Cluster reports the state of the cluster and carries out what operators request.
type Cluster interface {
	Info(ctx context.Context) ClusterInfo
	// Drain makes a node accept no new tasks, or accept them again.
	Drain(ctx context.Context, node task.NodeID, drain bool) (*task.Node, error)
	// RequestLeave makes an agent or control node leave the cluster. With force it also
	// removes a node that can't be reached. It returns before the node has left; detail
	// describes what happens next.
	RequestLeave(ctx context.Context, node string, force bool) (detail string, err error)
	// RotateGossipKey starts a rotation and returns before it ends. Info reports its
	// progress. by is the API key of the caller.
	RotateGossipKey(ctx context.Context, by string) error
	// Upgrade reports which rules the cluster uses and what the next upgrade step is.
	Upgrade(ctx context.Context) api.Upgrade
	// FinalizeUpgrade switches to the newest rules that every control node supports. An
	// error with task.CodeUpgrade names the node that prevents it.
	FinalizeUpgrade(ctx context.Context) error
	Health(ctx context.Context) Health
}

// Logs searches the recent log lines of all nodes.
type Logs interface {
	// Logs collects the lines with one correlation id from every node. Nodes that do not
	// answer in time are listed in the result.
	Logs(ctx context.Context, search LogSearch) LogsFound
}

// LogSearch is a query for log lines.
type LogSearch struct {
	CID   string
	Owner string // only lines of this API key; empty: of all keys
	Lines int    // return at most this many, the newest
}

// LogsFound is the result of a search for log lines.
type LogsFound struct {
	Lines  [][]byte // JSON objects, oldest first
	Cut    bool     // older lines were left out
	Asked  int      // number of nodes that were asked
	Silent []Silent // nodes that did not answer
}

// Silent is a node that returned no lines, and the reason.
type Silent struct{ Node, Role, Detail string }

// Traces exports spans of requests; see tracing.Tracer.
type Traces interface {
	// Request starts the span of a request. It returns the span's traceparent, a function
	// that adds a completed part of the request, and one that ends the span.
	Request(h http.Header, at time.Time) (parent string, part func(name string, from, to time.Time), end func(name, cid string, status int))
}

// ClusterInfo is the cluster as this node sees it.
type ClusterInfo struct {
	Name    string // name of the cluster
	Node    string // id of this node
	Version string
	Leader  string // id; empty if no leader is known
	Term    uint64
	Voters  []Voter
	Members []Member
	Gossip  Rotation
	// MoreAgents is how many more agents would empty the queue.
	MoreAgents int
	// Warnings are texts for operators about other nodes than this one.
	Warnings []string
}

// Rotation describes the gossip key and its last rotation.
type Rotation struct {
	Version       uint64 // of the keyring; 0 if the key from the settings was never rotated
	KeyID, NextID string // the key that encrypts now, and the new one while a rotation is in progress
	Step          string // add, use or remove; empty if no rotation is in progress
	StartedAt     time.Time
	EndedAt       time.Time
	StartedBy     string
	Waiting       []Holder // nodes that have not confirmed the current keyring
	Skipped       []string // ids of nodes that the rotation did not wait for
}

// Holder is a node that has not confirmed the current keyring.
type Holder struct {
	ID, Name, Role string
	Gone           bool // the node is not reachable; it gets the keyring when it is back
}

// Voter is a control node in the Raft configuration.
type Voter struct {
	ID, Addr string
	Name     string // as gossip last reported it; empty if it has not since this node started
	Voter    bool
}

// Member is a process that gossip knows.
type Member struct {
	ID, Name, Role, Zone, Version, HTTPAddr string
	Draining                                bool
	Problem                                 string // why an agent can't register; empty if it can
}

// Health reports whether this node can accept tasks and answer requests.
type Health struct {
	Ready   bool
	Reasons []string // why the node is not ready, for operators
	Checks  []Check  // raft, gossip, disk, certificate, ...
	// Warnings are texts for operators about problems that could make the node unready.
	Warnings []string
}

// Check is the result of one health check.
type Check struct {
	Name   string
	OK     bool
	Detail string
}

// Sealer encrypts secrets that only agents may read, and computes keyed hashes.
type Sealer interface {
	Seal(plain, bound []byte) ([]byte, error)
	MAC(data []byte) []byte
}

// Authenticator checks API keys. Its methods may be called concurrently. See
// auth.Keyring.
type Authenticator interface {
	Remembered(key, secret string) (access.Principal, bool)
	Authenticate(ctx context.Context, a auth.Attempt) (access.Principal, error)
	// Holder returns the principal of a key without checking a secret. stamp changes when
	// the key's secret does. ok is false if the key is not valid.
	Holder(key string) (who access.Principal, stamp string, ok bool)
	// StillValid reports whether an authenticated caller's key is valid and unchanged.
	StillValid(who access.Principal) bool
	// Changed returns a channel that is closed when the result of StillValid may have
	// changed. It may also change without that, so call StillValid again after the given
	// time; 0 is never.
	Changed() (changed <-chan struct{}, again time.Duration)
}

// Keys creates and revokes API keys. Errors that a caller can act on are *task.Error.
// Once a method has returned without an error, Reader includes the change.
type Keys interface {
	// PutKey creates a key with a random secret, of which only a hash is stored.
	PutKey(ctx context.Context, k access.Key, secret string) error
	// UpdateKey changes the named fields of the key with the ID of k to those of k.
	UpdateKey(ctx context.Context, k access.Key, fields []string) error
	RevokeKey(ctx context.Context, id, by string) error
}

// Config is what New needs.
type Config struct {
	Tasks     Tasks
	Queue     Queue // nil: Tasks decides alone, and refusals have the default Retry-After
	Reader    Reader
	Explainer Explainer
	Outputs   Outputs
	Inputs    Inputs
	Cluster   Cluster
	Images    ImageStore
	Logs      Logs
	Keys      Keys
	Authority Authority
	Sealer    Sealer
	Auth      Authenticator
	Metrics   http.Handler // serves /metrics
	Log       *slog.Logger
	Now       func() time.Time // nil: time.Now
	NewID     func() task.ID
	Version   string

	// Limits are the limits for callers. The zero value is no limits.
	Limits Limits
	// Registries are those from which images may come.
	Registries Registries
	// BackedUp is called when a snapshot was sent as a whole. It may be nil.
	BackedUp func()
	// Proxies are the addresses of proxies whose X-Forwarded-For header is trusted.
	Proxies []netip.Prefix
	// OutputBudget limits the memory for output in all answers that are being sent, in
	// bytes. Default 64 MiB. Requests beyond it get status 503.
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
	// AuditArgv writes command lines to the audit stream in clear text instead of hashed.
	AuditArgv bool
	// Pages serves the dashboard. If it is nil, there is none.
	Pages Pages
	// Stats receives the metrics of the HTTP API. It may be nil.
	Stats *metrics.Metrics
}

// Handler serves the HTTP API of one control node.
type Handler struct {
	cfg      Config
	parse    *parser
	codes    map[api.Code]api.CodeInfo
	budget   *budget
	limiters *limiters
	stats    stats
	audit    auditor
	pressure backpressure

	refusals *refusalSampler // lines of the log

	root      http.Handler // all middleware and the routes
	router    http.Handler // the routes only, without authentication and limits
	attached  attached
	v1Waiting v1Waiting
	active    activeRequests
}

// New returns the handler for the HTTP port of a control node.
func New(cfg Config) *Handler {
	if cfg.Now == nil {
		cfg.Now = time.Now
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
	if keyring, ok := cfg.Auth.(*auth.Keyring); ok {
		keyring.LogTo(cfg.Log)
	}
	h := &Handler{
		cfg:      cfg,
		parse:    &parser{grammar: newGrammar(), capAdd: cfg.CapAdd},
		codes:    codeTable(),
		budget:   newBudget(cfg.OutputBudget),
		limiters: newLimiters(cfg.Limits),
		stats:    stats{sink: cfg.Stats},
		audit:    newAuditor(&cfg),
		pressure: backpressure{resume: make(chan struct{})},

		refusals: newRefusalSampler(),
	}
	h.active.all = make(map[*activeRequest]struct{})
	h.attached.closing = make(chan struct{})
	router, open := h.newRouter()
	h.router, h.root = router, h.middleware(router, open)
	return h
}

// ServeHTTP answers one request.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) { h.root.ServeHTTP(w, r) }

// Detach closes all attachments and waits for their end. Clients then use another node.
// http.Server.Shutdown does not do this, because it ignores WebSocket connections.
func (h *Handler) Detach() { h.attached.close() }

// Close calls Detach and writes how many audit records were left out. Call it last.
func (h *Handler) Close() {
	h.Detach()
	h.audit.flush(context.Background())
}
