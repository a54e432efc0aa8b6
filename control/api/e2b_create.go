package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"ecs/control/api/e2b"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/proto/api"
)

const (
	// e2bStartWithin is how long a new sandbox may take to start. Clients wait for 60 s.
	e2bStartWithin = 55 * time.Second
	// e2bPids is higher than the default of a task, because clients can't choose it, and run compilers and browsers.
	e2bPids = 1024
)

// E2B describes the sandboxes that E2B's clients create. The fields have the form of those of a task.
type E2B struct {
	Image     string // of the template base
	Isolation string
	Memory    string
	CPUs      string // the limit

	CPUReservation    string
	MemoryReservation string // empty: all of Memory
}

// DefaultE2B returns the default settings. The resources are those of E2B's own template base.
func DefaultE2B() E2B {
	return E2B{Image: "python:3.13-slim", Isolation: api.IsolationDefault, Memory: "512MiB", CPUs: "2",
		CPUReservation: api.CPU(task.DefaultIdleMilliCPU).String()}
}

// Check returns an error unless a sandbox with these settings is a valid task.
func (s E2B) Check() error {
	_, err := s.request(e2b.Spec{Template: e2b.BaseTemplate})
	return err
}

// request returns the task for a sandbox, with all that does not depend on its key.
func (s E2B) request(spec e2b.Spec) (codec.Request, error) {
	image := spec.Template
	if image == e2b.BaseTemplate {
		image = s.Image
	}
	resources := map[string]any{"memory": s.Memory, "cpu": s.CPUReservation, "cpu_limit": s.CPUs, "pids": e2bPids}
	if s.MemoryReservation != "" {
		resources["memory_reservation"] = s.MemoryReservation
	}
	fields := map[string]any{"image": image, "idle": true, "isolation": s.Isolation, "resources": resources}
	if len(spec.Env) > 0 {
		fields["secret_env"] = spec.Env // users pass their API keys in this way
	}
	if len(spec.Metadata) > 0 {
		fields["labels"] = spec.Metadata
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return codec.Request{}, err
	}
	req, err := codec.ParseTask(body, nil)
	if invalid, ok := errors.AsType[*task.Error](err); ok && len(invalid.Faults) > 0 { // E2B's errors have only a message
		return req, refusal(api.CodeInvalidTask, invalid.Faults[0].Pointer+" "+invalid.Faults[0].Detail)
	}
	req.Canonical = func() []byte {
		text, _ := json.Marshal(spec) // a Spec can always be encoded
		return append([]byte("e2b"), text...)
	}
	return req, err
}

// fitSandbox gives a sandbox what E2B's users expect, as far as the ceilings c permit it. What the
// caller has asked for is not lowered, so the ceilings refuse it. It returns the sandbox's timeout.
func fitSandbox(s *task.Spec, spec e2b.Spec, c access.Ceilings) time.Duration {
	internet := c.Networks == nil || slices.Contains(c.Networks, string(task.NetworkEgress))
	if spec.Internet != nil {
		internet = *spec.Internet
	}
	if internet {
		s.Network = task.NetworkEgress
	}
	if s.DefaultCaps = c.Capabilities == nil; !s.DefaultCaps {
		s.CapAdd = slices.DeleteFunc(task.DockerCaps(), func(name string) bool { return !slices.Contains(c.Capabilities, name) })
	}
	s.Resources.Memory = min(s.Resources.Memory, cmp.Or(c.Memory, s.Resources.Memory))
	s.Resources.MilliCPU = min(s.Resources.MilliCPU, cmp.Or(c.MilliCPU, s.Resources.MilliCPU))
	longest := cmp.Or(c.Run, task.MaxTimeout)
	timeout := cmp.Or(spec.Timeout, min(e2b.DefaultTimeout, longest))
	s.Timeouts.Total = max(timeout, min(e2bStartWithin, longest)) // a short timeout must not end it before it has started
	return timeout
}

// Create implements e2b.Cluster.
func (c *e2bCluster) Create(w http.ResponseWriter, r *http.Request, spec e2b.Spec) (e2b.Sandbox, error) {
	if spec.Timeout > task.MaxTimeout {
		return e2b.Sandbox{}, badParameter("the timeout", fmt.Sprintf("must be at most %s", api.Duration(task.MaxTimeout)))
	}
	if err := c.submitter.refuseEarly(w, r); err != nil {
		return e2b.Sandbox{}, err
	}
	if err := c.submitter.awaitPolicy(r.Context()); err != nil {
		return e2b.Sandbox{}, err
	}
	req, err := c.submitter.policy().E2B.request(spec)
	if err != nil {
		return e2b.Sandbox{}, err
	}
	if c.state.Snapshot().LogVersion() < state.LogVersionReservations {
		req.Spec.Resources.MemoryReservation = 0 // the setting may be in a node's file before the upgrade is finished
	}
	ceilings := cmp.Or(c.state.Snapshot().CeilingsOf(exchangeOf(r).owner), &access.Ceilings{})
	timeout := fitSandbox(&req.Spec, spec, *ceilings)
	t, own, err := c.submitter.accept(r, req, true)
	if errors.Is(err, &task.Error{Code: task.Code(api.CodeUnknown)}) {
		return e2b.Sandbox{}, c.final(r, err)
	}
	if err != nil {
		return e2b.Sandbox{}, err
	}
	due := time.Now().Add(e2bStartWithin)
	if full := c.awaitRoom(r.Context(), t); full != nil {
		if (own != nil || t.State == task.Finished) && !c.withdraw(r, t) { // otherwise an earlier request waits for it
			return e2b.Sandbox{}, c.final(r, full)
		}
		return e2b.Sandbox{}, full
	}
	started, err := c.awaitStart(r, t, due)
	if err == nil && own != nil {
		started, err = c.restartTimeout(r, started, timeout, c.now().Sub(own.Start))
	}
	if err != nil {
		if own != nil {
			c.abandon(r, t)
		}
		return e2b.Sandbox{}, c.final(r, err)
	}
	return c.describe(started), nil
}

// awaitStart waits until a task runs.
func (c *e2bCluster) awaitStart(r *http.Request, t *task.Task, due time.Time) (*task.Task, error) {
	ctx, cancel := context.WithDeadline(r.Context(), due)
	defer cancel()
	for {
		known, changed := c.state.Snapshot().WatchTask(t.ID)
		t = cmp.Or(known, t)
		switch {
		case ended(t):
			return nil, &e2b.Error{Status: http.StatusBadRequest, Message: fmt.Sprintf("the sandbox of the image %s could not be started: %s", t.Spec.Image, c.howEnded(t))}
		case t.State == task.Running:
			return t, nil
		}
		select {
		case <-changed:
		case <-c.sandboxes.stopping:
			return nil, shuttingDown()
		case <-ctx.Done():
			if err := r.Context().Err(); err != nil {
				return nil, err
			}
			return nil, &e2b.Error{Status: http.StatusInternalServerError, Message: fmt.Sprintf(
				"the sandbox has not started within %s: its image may be large; `ecsctl images warm` pulls it in advance", e2bStartWithin)}
		}
	}
}

// restartTimeout makes the timeout of a new sandbox count from its start, and not from its submission.
// That costs a log entry, so it is not done to gain less than a second.
func (c *e2bCluster) restartTimeout(r *http.Request, t *task.Task, timeout, took time.Duration) (*task.Task, error) {
	mustShorten := timeout < t.Spec.Timeouts.Total
	if !mustShorten && took < time.Second {
		return t, nil
	}
	moved, err := c.tasks.MoveDeadline(r.Context(), state.MoveDeadline{Task: t.ID, Owner: t.Owner, In: timeout})
	if err != nil && !mustShorten { // the timeout may be all that the key's ceiling permits
		return t, nil
	}
	return moved, err
}

// abandon cancels a sandbox whose id its caller will never learn.
func (c *e2bCluster) abandon(r *http.Request, t *task.Task) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), 3*time.Second)
	defer cancel()
	_, _ = c.tasks.Stop(ctx, t.ID, t.Owner, task.Cancelled, "cancelled because its creation was not completed", task.NoGrace) // otherwise its deadline ends it
}

// final returns an error that clients do not repeat their request for, which could create a second sandbox.
func (c *e2bCluster) final(r *http.Request, err error) error {
	e, ok := errors.AsType[*e2b.Error](err)
	if !ok {
		e = c.Explain(r, err)
	}
	if e.Status == http.StatusTooManyRequests || e.Status > http.StatusInternalServerError {
		e.Status, e.RetryAfter = http.StatusInternalServerError, 0
	}
	return e
}

// e2bNames replaces the names of a task's fields in messages with those that E2B's users know.
var e2bNames = strings.NewReplacer("/labels", "metadata", "/secret_env", "envs", "/timeouts/run", "timeout:", "/timeouts/total", "timeout:",
	"/image ", "template: ", "/network ", "allowInternetAccess: ")
