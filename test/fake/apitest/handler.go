package apitest

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	httpapi "ecs/control/api"
	"ecs/control/api/e2b/lifecycle"
	"ecs/control/api/stream"
	"ecs/control/api/tasks"
	"ecs/control/auth"
	"ecs/control/auth/identity"
	"ecs/control/auth/idtoken"
	"ecs/control/batch"
	"ecs/control/batch/schedule"
	"ecs/control/cluster/settings"
	"ecs/control/intake"
	"ecs/control/limit"
	"ecs/control/sandbox"
	"ecs/control/sandbox/pause"
	"ecs/control/sandbox/tunnel"
	"ecs/control/store/objects"
	"ecs/control/view"
	"ecs/internal/task"
)

// Services are the services that NewHandler passes on unchanged, apart from those that it creates from a Config.
type Services = httpapi.Services

// Config has the parts that a test plays. It needs Auth, Sealer, Log and whatever the test's requests use.
type Config struct {
	Services
	Auth      auth.Authenticator
	Sealer    intake.Sealer
	Reader    view.Reader
	Explainer view.Explainer
	Downloads *view.Downloads
	Tasks     interface {
		intake.Committer
		intake.Changer
	}
	Batches      *batch.Service
	Objects      *objects.Store
	Policy       func() *settings.Policy
	CaughtUp     func() bool
	Now          func() time.Time
	NewID        func() task.ID
	OutputBudget int64
	CallLimits   tunnel.Limits

	// These play the agents.
	Backend      *Backend
	Outputs      stream.Outputs
	Inputs       tasks.Inputs
	Tunnels      tunnel.Agents
	Saves        pause.Agents
	Meter        lifecycle.Meter
	DiscardError error
}

// agents stands in for relay.Relay.
type agents struct {
	*Backend
	stream.Outputs
	tasks.Inputs
	tunnel.Agents
	lifecycle.Meter
	discardError error
}

// Probe implements batch.Agents.
func (agents) Probe(context.Context, *task.Task) error { return nil }

// Discard implements api.Agents.
func (a agents) Discard(context.Context, *task.Task) error { return a.discardError }

// Handler is the HTTP API with the real services for admission and sandboxes behind it.
type Handler struct {
	*httpapi.Handler
	// Detach ends waits and attachments, as the shutdown of a node does.
	Detach    func()
	sandboxes *sandbox.Service
}

// NewHandler connects the parts as package control does.
func NewHandler(c Config) *Handler {
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Policy == nil {
		c.Policy = PolicyWith(limit.Limits{})
	}
	if c.KeyUsed == nil {
		c.KeyUsed = func(string) {}
	}
	if keyring, ok := c.Auth.(*auth.Keyring); ok {
		keyring.AcceptPersons(c.Sealer.MAC)
	}
	c.IDTokens = idtoken.NewVerifier(loopbackOnly{}, c.Now, c.Log)
	s, stopping := c.Services, make(chan struct{})
	fakes := agents{c.Backend, c.Outputs, c.Inputs, c.Tunnels, c.Meter, c.DiscardError}
	s.Tasks, s.Agents, s.Memory = c.Tasks, fakes, limit.NewBudget(cmp.Or(c.OutputBudget, 64<<20))
	s.State = &view.View{Reader: c.Reader, Explainer: c.Explainer, Downloads: c.Downloads, Batches: c.Batches, ApplySettings: func() {},
		Stopping: stopping, Log: c.Log}
	s.Admission = &intake.Admission{State: s.State, Tasks: c.Tasks, Batches: c.Batches, Sealer: c.Sealer, Objects: c.Objects,
		Policy: c.Policy, CaughtUp: c.CaughtUp, NewID: c.NewID, Now: c.Now}
	s.Issuer = identity.NewIssuer(c.Sealer, func() identity.Settings { return c.Policy().Identity })
	s.Schedules = &schedule.Service{State: c.Backend, Admission: s.Admission, Keys: c.Auth, Now: c.Now, Log: c.Log}
	s.Sandboxes = sandbox.New(sandbox.Config{State: s.State, Change: c.Change, Admission: s.Admission, Tasks: c.Tasks, Images: c.StoredImages,
		Agents: fakes, Saves: c.Saves, Limits: cmp.Or(c.CallLimits, tunnel.DefaultLimits), Memory: s.Memory, Log: c.Log})
	return &Handler{Handler: httpapi.New(s, c.Auth), Detach: sync.OnceFunc(func() { close(stopping) }), sandboxes: s.Sandboxes}
}

// loopbackOnly keeps a test from reaching a real issuer.
type loopbackOnly struct{}

// RoundTrip implements http.RoundTripper.
func (loopbackOnly) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Hostname() != "127.0.0.1" {
		return nil, errors.New("tests reach only 127.0.0.1")
	}
	return http.DefaultTransport.RoundTrip(r)
}

// Close shuts everything down.
func (h *Handler) Close() {
	h.Detach()
	h.Handler.Close()
	h.sandboxes.Close()
}
