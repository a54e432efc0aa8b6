package intake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/batch"
	"ecs/control/cluster/settings"
	"ecs/control/codec"
	"ecs/control/limit/room"
	"ecs/control/state"
	"ecs/control/store/objects"
	"ecs/control/store/secrets"
	"ecs/internal/access"
	"ecs/internal/task"
	"ecs/internal/task/hint"
	"ecs/internal/task/wire"
	"ecs/internal/telemetry"
)

// Submission is a caller's request for a task or a batch, in any protocol.
type Submission struct {
	codec.Request // the task, or the template of the batch
	Caller        access.Principal
	Key           string // the idempotency key; may be empty
	Trace         string // the W3C traceparent; may be empty
	Arrived       time.Time
	// Waiting says that the caller waits for the task, which changes the default queue timeout.
	Waiting bool
	// Preset says that the protocol, and not the caller, has chosen the resources, capabilities and isolation. These
	// are then fitted to the owner's ceilings, and the network defaults to the most permissive one allowed.
	Preset bool
	// SmallFiles says that the client can fetch at most task.MaxOutputsBytes of files, so
	// max_outputs defaults to that size.
	SmallFiles bool
	ForkOf     task.ID // see Admission.ForkOf

	// These are for a batch. It has Items, or Retry if it repeats items of another batch.
	Items     *batch.Draft
	ItemFiles bool
	Parallel  int
	Rate      float64
	Halt      state.Halt
	Name      string
	Columns   []string
	Pattern   state.ItemPattern
	Timing    *state.Timing // makes the batch the input of a schedule
	TimeZone  string
	Retry     batch.Retry
}

func (s *Submission) isBatch() bool { return s.Items != nil || s.Retry.Of != nil }

// Receipt is the result of a submission. It has either a task or a batch.
type Receipt struct {
	Task  *task.Task
	Batch *state.Batch
	// Times is nil unless this submission has created the task.
	Times *codec.NodeTimes
	// Spec is the requested spec with its defaults applied. It is set even if the task was refused, for the audit log.
	Spec *task.Spec
}

// Committer commits tasks; see Intake.
type Committer interface {
	// Submit commits a new task. existed is true if an earlier request with the same idempotency key
	// created the returned task. quota is how many tasks of its owner may wait for a node; 0 is no limit.
	Submit(ctx context.Context, t *task.Task, quota int) (committed *task.Task, existed bool, err error)
}

// Changer stops tasks and moves their deadlines; see Intake.
type Changer interface {
	Stop(ctx context.Context, id task.ID, owner string, outcome task.Outcome, reason string, grace time.Duration) (*task.Task, error)
	MoveDeadline(ctx context.Context, move state.MoveDeadline) (*task.Task, error)
}

// Sealer encrypts secrets that only agents may read, and computes keyed hashes.
type Sealer interface {
	Seal(plain, bound []byte) ([]byte, error)
	Open(sealed, bound []byte) ([]byte, error)
	MAC(data []byte) []byte
}

// Admission is the only way in for tasks and batches. Its methods may be called concurrently.
type Admission struct {
	State interface {
		Snapshot() *state.Snapshot
		Sync(ctx context.Context) error
	}
	Tasks    Committer
	Batches  *batch.Service
	Sealer   Sealer
	Objects  *objects.Store // may be nil
	Policy   func() *settings.Policy
	CaughtUp func() bool // may be nil
	// MaxFinished returns the setting of that name. If it is nil, there is room for any number of tasks.
	MaxFinished func() int
	NewID       func() task.ID
	Now         func() time.Time
}

// Accept applies the defaults and ceilings to a submission, seals its secrets, and commits it. If it repeats an
// earlier submission with the same idempotency key, Accept returns the task or batch of that one. Errors that a
// caller can act on are *task.Error.
func (a *Admission) Accept(ctx context.Context, s Submission) (got Receipt, err error) {
	t, err := a.newTask(ctx, &s)
	if err != nil {
		return got, err
	}
	// Most tasks are judged by this node's copy of the state, which saves a round trip to the leader.
	if !a.needsCurrentState(&s) {
		if got, err = a.commit(ctx, t, s); !mayBeOutdated(err, &t) {
			return got, err
		}
	}
	if err := a.State.Sync(ctx); err != nil {
		return got, err
	}
	if s.isBatch() {
		got.Batch, err = a.State.Snapshot().RepeatedBatch(&t)
	} else if got.Task, err = a.State.Snapshot().Repeated(&t); got.Task != nil {
		got.Spec = &got.Task.Spec
	}
	if got.Task != nil || got.Batch != nil || err != nil {
		return got, err
	}
	return a.commit(ctx, t, s)
}

// needsCurrentState reports whether this node must first synchronize with the leader. With a stale state,
// the node might store a task's input in plain text, limit its output files as if the cluster had no
// object store, or store a batch twice.
func (a *Admission) needsCurrentState(s *Submission) bool {
	hasInput := len(s.Spec.Stdin)+len(s.Spec.Files)+len(s.Spec.FilesTar) > 0
	return s.isBatch() || hasInput && a.State.Snapshot().LogVersion() < state.LogVersionSealedInput ||
		len(s.Spec.Outputs) > 0 && storeIsPending(a.Objects)
}

// mayBeOutdated reports whether a refusal must be checked again after synchronizing with the leader. This node's
// log version, ceilings, images or records may be stale. The request may also be a retry of one that was accepted before the
// ceilings or max_result were lowered, or before the room was used up.
func mayBeOutdated(err error, t *task.Task) bool {
	e, ok := errors.AsType[*task.Error](err)
	return ok && (e.Code == task.CodeForbidden || e.Code == task.CodeUpgrade || e.Code == task.CodeNoImage || e.Code == task.CodeNoStore ||
		e.Code == task.CodeNoSecret || e.Code == task.CodeNoRoom || e.Code == task.CodeInvalidTask && t.Key != "")
}

// AwaitPolicy waits until a node that has just started knows the current settings. Older ones might allow
// an image that is now forbidden, or choose a weaker isolation.
func (a *Admission) AwaitPolicy(ctx context.Context) error {
	if a.CaughtUp == nil || a.CaughtUp() {
		return nil
	}
	return a.State.Sync(ctx)
}

// newTask returns a task with a new ID that belongs to the caller. It has its webhook, but no spec yet.
func (a *Admission) newTask(ctx context.Context, s *Submission) (t task.Task, err error) {
	if err := a.AwaitPolicy(ctx); err != nil {
		return t, err
	}
	t = task.Task{ID: a.NewID(), CID: telemetry.CID(ctx), Trace: s.Trace, Owner: s.Caller.Owner, Key: s.Key,
		API: s.API, ForkOf: s.ForkOf, Repository: a.Policy().Registries.RepositoryOf(s.Spec.Image)}
	if s.Caller.Key != t.Owner {
		t.SubmittedBy = s.Caller.Key
	}
	if s.isBatch() {
		t.ID = batch.ID(t.ID)
	}
	if t.Key != "" || s.isBatch() {
		t.BodyMAC = a.Sealer.MAC(s.Canonical())
	}
	t.Webhook, err = a.sealWebhook(s.Webhook, t.Owner)
	return t, err
}

// commit completes t and commits it. It changes only copies of its arguments, so it can be called again.
func (a *Admission) commit(ctx context.Context, t task.Task, s Submission) (got Receipt, err error) {
	got.Spec = &t.Spec
	if err := a.specify(&t, &s); err != nil {
		return got, err
	}
	switch quota := a.Policy().Limits.Quota(s.Caller); {
	case s.isBatch():
		got.Batch, err = a.commitBatch(ctx, state.Batch{Template: &t, Quota: quota}, &s)
	default:
		if err := a.refuseWithoutRoom(&t); err != nil {
			return got, err
		}
		proposed, existed := a.Now(), false
		t.Timings.Accepted = proposed.Sub(s.Arrived)
		if got.Task, existed, err = a.Tasks.Submit(ctx, &t, quota); err == nil && !existed {
			got.Times = &codec.NodeTimes{Start: s.Arrived, Committed: a.Now().Sub(proposed)}
		}
	}
	return got, err
}

func (a *Admission) refuseWithoutRoom(t *task.Task) error {
	if a.MaxFinished == nil {
		return nil
	}
	return room.RefuseTask(a.State.Snapshot(), t, a.MaxFinished())
}

func (a *Admission) commitBatch(ctx context.Context, b state.Batch, s *Submission) (*state.Batch, error) {
	b.Parallel, b.Rate, b.Halt, b.Name, b.Columns, b.Timing = s.Parallel, s.Rate, s.Halt, s.Name, s.Columns, s.Timing
	if s.Retry.Of != nil {
		return a.Batches.Retry(ctx, b, s.Retry)
	}
	if a.State.Snapshot().LogVersion() >= state.LogVersionReadBack { // the batch runs without it too
		b.Pattern = s.Pattern
	}
	if a.State.Snapshot().LogVersion() >= state.LogVersionTimeZones { // a refusal would break scripts during an upgrade
		b.TimeZone = s.TimeZone
	}
	if s.ItemFiles {
		b.ItemFilesOf = b.ID()
	}
	return a.Batches.Submit(ctx, b, s.Items)
}

// specify gives t its spec and its secrets, unless the cluster's limits, its log version or the owner's ceilings forbid them.
func (a *Admission) specify(t *task.Task, s *Submission) error {
	sn, policy := a.State.Snapshot(), a.Policy()
	ceilings := sn.CeilingsOf(t.Owner)
	if ceilings.NeedsGVisor() && (s.Preset || !s.DeclinesGVisor) { // permit refuses a caller who has declined
		s.Spec.Isolation = task.IsolationGVisor
	}
	s.Spec.PauseByDefault = s.Spec.PauseByDefault && a.Objects.Configured()
	if s.Retry.Of == nil {
		fitDefaults(&s.Spec, s.Preset, *cmp.Or(ceilings, &access.Ceilings{}))
		if s.Preset && s.Spec.AllowSetuid {
			s.Spec.AllowSetuid = SetuidWorks(sn, &s.Spec, t.Owner)
		}
		t.Spec = s.Spec.WithDefaults(s.API, s.Waiting)
		t.Spec.Awaited = t.Spec.Awaited || s.Waiting
		if s.Waiting && s.Spec.Timeouts.Queue == 0 && len(sn.Pools()) > 0 {
			t.Spec.AwaitMachine = true
		}
	} else {
		if err := a.inherit(s); err != nil {
			return err
		}
		t.Spec, t.Webhook = s.Spec, s.Retry.Of.Template.Webhook
		t.Spec.Resources.Disk = state.WithinCeilings(t.Spec, ceilings).Resources.Disk
		if t.Spec.MaxOutputs > MaxResult(a.Objects, ceilings) {
			t.Spec.MaxOutputs = 0 // reapply the default: the old value may have been a default that has since been lowered
		}
	}
	if err := policy.Identity.Admit(t, s.Secrets.Env); err != nil {
		return err
	}
	if err := secrets.Admit(a.Sealer, sn.Secrets(), t, s.Secrets.Env, s.HeaderRules); err != nil {
		return err
	}
	if s.ForkOf == "" { // a fork cannot change its variables
		if err := hint.CheckProxy(&t.Spec, s.Secrets.Env); err != nil {
			return err
		}
	}
	if err := fitResults(&t.Spec, s.SmallFiles, a.Objects, ceilings); err != nil {
		return err
	}
	if err := cmp.Or(permitReservation(policy, t.Spec.Resources), fitPorts(&t.Spec, s.Secrets, policy.Ports),
		permit(policy.Registries, ceilings, t), a.permitWebhook(ceilings, t)); err != nil {
		return err
	}
	if err := a.fitSaves(sn, &t.Spec, s.DefaultSaveEvery); err != nil {
		return err
	}
	if err := sn.Images().Resolve(t.Owner, &t.Spec); err != nil {
		return err
	}
	if sn.LogVersion() >= state.LogVersionSealedInput {
		t.Spec.HideInput(&s.Secrets)
	}
	if err := sn.FitTask(t); err != nil {
		return err
	}
	return a.seal(t, s.Secrets)
}

// seal encrypts the secrets of a task, with its input and files, because the log and snapshots keep
// entries for some time after the task has been deleted. Only control nodes can decrypt them,
// for the agent that runs the task.
func (a *Admission) seal(t *task.Task, secrets task.Secrets) error {
	if secrets.Auth == nil && len(secrets.Env)+len(secrets.Stdin)+len(secrets.Files)+len(secrets.FilesTar) == 0 {
		return nil
	}
	plain, err := proto.Marshal(wire.FromSecrets(&secrets))
	if err != nil {
		return fmt.Errorf("encode secrets of task %s: %w", t.ID, err)
	}
	if t.Spec.Secrets, err = a.Sealer.Seal(plain, []byte(t.ID)); err != nil {
		return fmt.Errorf("seal secrets of task %s: %w", t.ID, err)
	}
	t.Spec.HasAuth = secrets.Auth != nil
	for _, e := range secrets.Env {
		name, _, _ := strings.Cut(e, "=")
		t.Spec.SecretEnvNames = append(t.Spec.SecretEnvNames, name)
	}
	return nil
}
