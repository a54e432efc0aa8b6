package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"ecs/control/api/limit"
	"ecs/control/codec"
	"ecs/control/objects"
	"ecs/control/state"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
	"ecs/proto/api"
)

// Tasks submits and stops tasks, and moves their deadlines. Errors that a caller can act on are *task.Error.
type Tasks interface {
	// Submit commits a new task. existed is true if an earlier request with the same
	// idempotency key created the returned task. quota is how many tasks of its owner may
	// wait for a node; 0 is no limit.
	Submit(ctx context.Context, t *task.Task, quota int) (committed *task.Task, existed bool, err error)
	// Stop requests that a task ends with the given outcome. An empty owner stands for an
	// operator, who may stop any task. grace replaces that of the task; see
	// task.Task.StopGrace.
	Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error)
	// MoveDeadline moves the deadline of a task, and returns the task.
	MoveDeadline(ctx context.Context, move state.MoveDeadline) (*task.Task, error)
}

// Queue tells whether the cluster can accept another task.
type Queue interface {
	// Refuse returns an error if a new task of the owner can't be accepted. key is the
	// idempotency key of the request, or "". Without an error the task may still be refused
	// later.
	Refuse(owner, key string, quota int) error
	// RetryAfter returns when a caller should try again whose task was refused with
	// task.CodeQueueFull, task.CodeQuota or task.CodeBusy.
	RetryAfter(owner string, code task.Code) time.Duration
}

// Sealer encrypts secrets that only agents may read, and computes keyed hashes.
type Sealer interface {
	Seal(plain, bound []byte) ([]byte, error)
	MAC(data []byte) []byte
}

// submitter turns a parsed request into a committed task, for all versions of the API.
type submitter struct {
	tasks    Tasks
	queue    Queue // may be nil
	state    *stateView
	sealer   Sealer
	policy   func() *Policy
	objects  *objects.Store // may be nil
	caughtUp func() bool    // may be nil
	callers  *limit.Callers
	pressure *limit.Backpressure
	audit    *auditor
	newID    func() task.ID
	now      func() time.Time
}

// refuseEarly refuses a new task if the cluster can't accept it. It comes before everything else
// that costs time, so that the service can refuse many more tasks than it can run.
func (s *submitter) refuseEarly(w http.ResponseWriter, r *http.Request) error {
	if s.queue == nil {
		return nil
	}
	key, err := keyOf(r)
	if err != nil {
		return err
	}
	x := exchangeOf(r)
	err = s.queue.Refuse(x.owner, key, s.callers.Quota(x.principal))
	if refused, ok := errors.AsType[*task.Error](err); ok && refused.Code == task.CodeBusy {
		x.pause = s.pressure.Refuse(w)
	}
	return err
}

// accept submits the task of a request. The second value has the times on this node; it
// is nil if an earlier request had already submitted the task.
func (s *submitter) accept(r *http.Request, req codec.Request, waiting bool) (*task.Task, *codec.NodeTimes, error) {
	t, err := s.newTask(r, req)
	if err != nil {
		return nil, nil, err
	}
	x := exchangeOf(r)
	if t.Key != "" {
		t.BodyMAC = s.sealer.MAC(req.Canonical())
	}
	hasInput := len(req.Spec.Stdin)+len(req.Spec.Files)+len(req.Spec.FilesTar) > 0
	if hasInput && s.state.Snapshot().LogVersion() < state.LogVersionSealedInput || len(req.Spec.Outputs) > 0 && storeIsPending(s.objects) {
		// The input would be stored in plain text, or the outputs would get the limit of a cluster without
		// an object store, although this node may only be behind the cluster.
		if err := s.state.sync(r.Context()); err != nil {
			return nil, nil, err
		}
	}
	committed, own, err := s.propose(r, t, req, waiting)
	if errors.Is(err, &task.Error{Code: task.CodeForbidden}) || errors.Is(err, &task.Error{Code: task.CodeUpgrade}) ||
		t.Key != "" && errors.Is(err, &task.Error{Code: task.CodeInvalidTask}) {
		// This node may have judged by an old log version or old ceilings, or fitted the defaults to those.
		// The request may also repeat one that was accepted before the ceilings or max_result were lowered.
		if err := s.state.sync(r.Context()); err != nil {
			return nil, nil, err
		}
		if committed, err = s.state.Snapshot().Repeated(&t); committed == nil && err == nil {
			committed, own, err = s.propose(r, t, req, waiting)
		}
	}
	if err != nil {
		return nil, nil, err
	}
	x.task = committed.ID
	s.pressure.Accept()
	if waiting {
		s.audit.started(r, x)
	}
	return committed, own, nil
}

// awaitPolicy waits until a node that has just started knows the current settings. With older ones it
// might allow an image, or choose an isolation, that the cluster no longer does.
func (s *submitter) awaitPolicy(ctx context.Context) error {
	if s.caughtUp == nil || s.caughtUp() {
		return nil
	}
	return s.state.sync(ctx)
}

// newTask returns a task with a new ID that belongs to the caller. It has its webhook, but no spec yet.
func (s *submitter) newTask(r *http.Request, req codec.Request) (task.Task, error) {
	if err := s.awaitPolicy(r.Context()); err != nil {
		return task.Task{}, err
	}
	key, err := keyOf(r)
	x := exchangeOf(r)
	t := task.Task{ID: s.newID(), CID: telemetry.CID(r.Context()), Trace: x.trace.parent, Owner: x.owner, Key: key,
		API: req.API, Repository: s.policy().Registries.RepositoryOf(req.Spec.Image)}
	if x.principal.Key != x.owner {
		t.SubmittedBy = x.principal.Key
	}
	if err == nil {
		t.Webhook, err = s.sealWebhook(req.Webhook, t.Owner)
	}
	return t, err
}

// specify gives t the spec and the secrets of the request, unless the cluster's limits or the ceilings
// that this node knows forbid that.
func (s *submitter) specify(r *http.Request, t *task.Task, req codec.Request, waiting bool) error {
	sn := s.state.Snapshot()
	ceilings := sn.CeilingsOf(t.Owner)
	fitDefaults(&req.Spec, req.API, ceilings)
	t.Spec = req.Spec.WithDefaults(req.API, waiting)
	if err := s.admit(r, t, ceilings); err != nil {
		return err
	}
	if sn.LogVersion() >= state.LogVersionSealedInput {
		t.Spec.HideInput(&req.Secrets)
	}
	return s.seal(t, req.Secrets)
}

// admit fits the limits on the results of t, which has its spec, and refuses what its owner may not run.
func (s *submitter) admit(r *http.Request, t *task.Task, ceilings *access.Ceilings) error {
	exchangeOf(r).auditAttrs = s.audit.taskAttrs(&t.Spec)
	keepSmallFiles(r, &t.Spec, s.objects)
	if err := fitResults(&t.Spec, s.objects, ceilings); err != nil {
		return err
	}
	if res := t.Spec.Resources; res.MemoryReservation != 0 && !s.policy().OverbookMemory {
		return refusalFor(task.CodeForbidden, []task.Fault{{Pointer: "/resources/memory_reservation", Detail: fmt.Sprintf(
			"may not be less than the limit of %s in this cluster (an admin can allow this with `ecsctl cluster set overbook_memory=true`)", api.Size(res.Memory))}})
	}
	return permit(s.policy().Registries, ceilings, t)
}

// propose specifies t and submits it. Its results are those of accept.
func (s *submitter) propose(r *http.Request, t task.Task, req codec.Request, waiting bool) (*task.Task, *codec.NodeTimes, error) {
	if err := s.specify(r, &t, req, waiting); err != nil {
		return nil, nil, err
	}
	x, proposed := exchangeOf(r), s.now()
	t.Timings.Accepted = proposed.Sub(x.start)
	committed, existed, err := s.tasks.Submit(r.Context(), &t, s.callers.Quota(x.principal))
	if err != nil || existed {
		return committed, nil, err
	}
	now := s.now()
	x.trace.part("committed", proposed, now)
	return committed, &codec.NodeTimes{Start: x.start, Committed: now.Sub(proposed)}, nil
}

// seal encrypts the secrets of a task, with its input and files: the log and snapshots keep
// entries for some time after the task has been deleted. Only control nodes can decrypt them,
// for the agent that runs the task.
func (s *submitter) seal(t *task.Task, secrets task.Secrets) error {
	if secrets.Auth == nil && len(secrets.Env)+len(secrets.Stdin)+len(secrets.Files)+len(secrets.FilesTar) == 0 {
		return nil
	}
	plain, err := proto.Marshal(wire.FromSecrets(&secrets))
	if err != nil {
		return fmt.Errorf("encode secrets of task %s: %w", t.ID, err)
	}
	if t.Spec.Secrets, err = s.sealer.Seal(plain, []byte(t.ID)); err != nil {
		return fmt.Errorf("seal secrets of task %s: %w", t.ID, err)
	}
	t.Spec.HasAuth = secrets.Auth != nil
	for _, e := range secrets.Env {
		name, _, _ := strings.Cut(e, "=")
		t.Spec.SecretEnvNames = append(t.Spec.SecretEnvNames, name)
	}
	return nil
}

// keyOf returns the idempotency key, or "" if there is none.
func keyOf(r *http.Request) (string, error) {
	values := r.Header.Values(api.HeaderIdempotencyKey)
	if len(values) == 0 {
		return "", nil
	}
	key := values[0]
	switch {
	case len(values) > 1:
		return "", badParameter(api.HeaderIdempotencyKey, "is set more than once")
	case key == "":
		return "", badParameter(api.HeaderIdempotencyKey, "is empty")
	case len(key) > api.MaxKey:
		return "", badParameter(api.HeaderIdempotencyKey, fmt.Sprintf("is longer than %d bytes", api.MaxKey))
	case strings.ToValidUTF8(key, "") != key || strings.ContainsFunc(key, unicode.IsControl):
		return "", badParameter(api.HeaderIdempotencyKey, "contains control characters or invalid UTF-8")
	}
	return key, nil
}

// fitDefaults lowers the defaults of a task to its owner's ceilings, so that only a task that asks
// for more is refused.
func fitDefaults(s *task.Spec, version task.API, c *access.Ceilings) {
	if c == nil {
		return
	}
	if version == task.V1 { // its requests can't choose memory, network or capabilities
		if c.Memory > 0 {
			s.Resources.Memory = min(cmp.Or(s.Resources.Memory, task.DefaultV1Memory), c.Memory)
		}
		if c.Networks != nil && !slices.Contains(c.Networks, string(task.NetworkEgress)) {
			s.Network = task.NetworkNone
		}
		if c.Capabilities != nil {
			s.DefaultCaps = false
			s.CapAdd = slices.DeleteFunc(task.DockerCaps(), func(name string) bool { return !slices.Contains(c.Capabilities, name) })
		}
	}
	if s.Timeouts.Run == 0 && c.Run > 0 {
		longest := state.LongestRun(c.Run, s.Timeouts)
		if longest <= 0 {
			longest = c.Run // the task will be refused for its grace period
		}
		s.Timeouts.Run = min(task.DefaultRun, longest)
		if s.Idle { // a first deadline beyond the ceiling is refused, because the task could not reach it
			s.Timeouts.Run = max(min(task.MaxTimeout, longest), s.Timeouts.Total)
		}
	}
	if s.Resources.MilliCPU == 0 && c.MilliCPU > 0 {
		s.Resources.MilliCPU = min(s.DefaultCPU(), c.MilliCPU)
	}
	if s.Resources.Memory == 0 && c.Memory > 0 {
		s.Resources.Memory = max(min(task.DefaultMemory, c.Memory), s.Resources.MemoryReservation)
		if s.Exec { // a ceiling that is too low for the helper refuses the task
			s.Resources.Memory = max(s.Resources.Memory, task.MinExecMemory)
		}
	}
}

// permit refuses a new task that the registries of the cluster or the ceilings of its owner forbid.
func permit(cluster Registries, c *access.Ceilings, t *task.Task) error {
	var faults []task.Fault
	if !access.InRegistries(cluster.Allowed, t.Repository) {
		text := fmt.Sprintf("%s is not allowed in this cluster, only images of %s (whoever operates the control nodes can change this with their setting registries)",
			t.Repository, strings.Join(cluster.Allowed, ", "))
		faults = append(faults, task.Fault{Pointer: "/image", Detail: text})
	}
	for _, ceiling := range state.Forbidding(c, t) {
		faults = append(faults, ceilingFault(ceiling, c, t))
	}
	return refusalFor(task.CodeForbidden, faults)
}

// refusalFor returns the error that lists the faults of a request, or nil if it has none.
func refusalFor(code task.Code, faults []task.Fault) error {
	if faults == nil {
		return nil
	}
	details := make([]string, len(faults))
	for i, f := range faults {
		details[i] = f.Pointer + " " + f.Detail
	}
	return &task.Error{Code: code, Message: strings.Join(details, "; "), Faults: faults}
}

// permitImage refuses an image that an owner may not run.
func permitImage(cluster Registries, c *access.Ceilings, owner, image string) error {
	var registries access.Ceilings
	if c != nil {
		registries.Registries = c.Registries
	}
	return permit(cluster, &registries, &task.Task{Owner: owner, Repository: cluster.RepositoryOf(image)})
}

// ceilingFault explains how a task exceeds the ceiling of that name, and who can change it.
func ceilingFault(ceiling string, c *access.Ceilings, t *task.Task) task.Fault {
	fault := func(pointer, flag, format string, args ...any) task.Fault {
		return task.Fault{Pointer: pointer, Detail: fmt.Sprintf(format, args...) +
			fmt.Sprintf(" (an admin can change this with `ecsctl keys update %s --%s`)", t.Owner, flag)}
	}
	who, s := access.OwnerText(t.Owner), &t.Spec
	switch ceiling {
	case access.FieldRegistries:
		return fault("/image", "registries", "%s may not run %s, only images of %s", who, t.Repository, strings.Join(c.Registries, ", "))
	case access.FieldRun:
		run := s.Timeouts.Run
		if run > c.Run {
			return fault("/timeouts/run", "max-run", "a task of %s may run for at most %s, not %s", who, api.Duration(c.Run), api.Duration(run))
		}
		both := c.Run + task.DefaultGrace
		return fault("/timeouts/grace", "max-run", "a task of %s may run for at most %s, or %s with its grace period: after a run limit of %s, the grace period may be at most %s, not %s",
			who, api.Duration(c.Run), api.Duration(both), api.Duration(run), api.Duration(both-run), api.Duration(s.Timeouts.Grace))
	case access.FieldCPU:
		return fault("/resources/cpu", "max-cpus", "all tasks of %s together may reserve %s CPU, and this one alone asks for %s", who, api.CPU(c.MilliCPU), api.CPU(s.Resources.MilliCPU))
	case access.FieldMemory:
		return fault("/resources/memory", "max-memory", "all tasks of %s together may have %s of memory, and this one alone asks for %s", who, api.Size(c.Memory), api.Size(s.Resources.Memory))
	case access.FieldResult:
		most, flag := c.LargestResult(), "max-result"
		if most != c.Result {
			flag = "max-stored"
		}
		if s.MaxOutput > most {
			return fault("/max_output", flag, "a task of %s may keep at most %s of each output stream, not %s", who, api.Size(most), api.Size(s.MaxOutput))
		}
		return fault("/max_outputs", flag, "a task of %s may keep at most %s of files, not %s", who, api.Size(most), api.Size(s.OutputsLimit()))
	case access.FieldNetworks:
		if slices.Contains(c.Networks, string(s.Network)) {
			return fault("/webhook", "networks", "%s may not use webhooks, because it may not use the network %s", who, task.NetworkEgress)
		}
		return fault("/network", "networks", "%s may not use the network %s, only %s", who, s.Network, strings.Join(c.Networks, ", "))
	}
	pointer := "/cap_add"
	if s.DefaultCaps {
		pointer = "/capabilities"
	}
	return fault(pointer, "capabilities", "%s may not give a program the capability %s, only %s", who, state.ForbiddenCapability(c, s), cmp.Or(strings.Join(c.Capabilities, ", "), "none"))
}
