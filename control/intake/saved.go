package intake

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"time"

	"google.golang.org/protobuf/proto"

	"ecs/control/codec"
	"ecs/control/place"
	"ecs/control/state"
	"ecs/control/store/secrets"
	"ecs/internal/task"
	"ecs/internal/task/wire"
	"ecs/proto/api"
	ecsv1 "ecs/proto/ecs/v1"
)

// fitSaves refuses a sandbox that asks for saves which the cluster cannot make. It applies the default interval only where
// that cannot lead to a refusal.
func (a *Admission) fitSaves(sn *state.Snapshot, s *task.Spec, byDefault time.Duration) error {
	const needsStore = " only in a cluster with an object store: an admin can add one with `ecsctl cluster set object_store=URL` (see docs/operate/object-store.md)"
	switch {
	case s.PauseAtDeadline && !a.Objects.Configured():
		return &task.Error{Code: task.CodeNoStore, Message: "a sandbox can be paused at its deadline" + needsStore}
	case s.SaveEvery > 0 && !a.Objects.Configured():
		return &task.Error{Code: task.CodeNoStore, Message: "a running sandbox can be saved" + needsStore}
	case byDefault > 0 && a.Objects.Configured() && sn.LogVersion() >= state.LogVersionRunningSaves:
		s.SaveEvery = byDefault
	}
	return nil
}

// PermitAgain refuses to resume or fork a sandbox that its owner could no longer submit.
func (a *Admission) PermitAgain(t *task.Task) error {
	policy, ceilings := a.Policy(), a.State.Snapshot().CeilingsOf(t.Owner)
	again := *t
	again.Spec, again.Repository = state.WithinCeilings(t.Spec, ceilings), policy.Registries.RepositoryOf(t.Spec.Image)
	if again.Spec.Isolation != t.Spec.Isolation { // a sandbox never leaves gVisor, so it must be able to run there
		if ok, because := place.Possible(a.State.Snapshot(), &again); !ok {
			return &task.Error{Code: task.CodeForbidden, Message: because}
		}
	}
	faults := forbiddenFaults(policy.Registries, ceilings, &again)
	for i, f := range faults {
		switch f.Pointer {
		case "/allow_hosts":
			faults[i].Detail += fmt.Sprintf("; `ecsctl network %s --allow-host HOST` or `--close` narrows the allowlist of this sandbox, even while it is paused", t.ID)
		case "/network", "/identity":
			faults[i].Detail += fmt.Sprintf("; `ecsctl commit %s NAME` saves the files of this sandbox as an image for a new one", t.ID)
		}
	}
	return cmp.Or(permitReservation(policy, t.Spec.Resources), refusalFor(task.CodeForbidden, faults), secrets.PermitResume(a.Sealer, a.State.Snapshot().Secrets(), t))
}

// ForkOf returns the submission for a copy of the sandbox t. The argument files is the copy's image, and total is its Timeouts.Total,
// or 0 for that of the original. The caller adds its own identity and the idempotency key.
func (a *Admission) ForkOf(t *task.Task, files task.StoredImage, total time.Duration) (Submission, error) {
	spec := state.WithinCeilings(t.Spec, a.State.Snapshot().CeilingsOf(t.Owner)).FromSaved(files.Digest, files.Platform)
	spec.Timeouts.Total = min(cmp.Or(total, spec.Timeouts.Total), spec.Timeouts.Run)
	spec.Secrets, spec.SecretEnvNames, spec.HasAuth, spec.AwaitReader = nil, nil, false, false
	spec.Labels, spec.HostsVersion = maps.Clone(spec.Labels), 0
	delete(spec.Labels, api.NameLabel)
	secrets, err := OpenSecrets(a.Sealer, t.ID, t.Spec.Secrets)
	return Submission{ForkOf: t.ID, Request: codec.Request{API: t.API, Spec: spec, Secrets: task.Secrets{Env: secrets.Env},
		Canonical: func() []byte { return fmt.Appendf(nil, "fork of %s for %d", t.ID, total) }}}, err
}

// OpenSecrets decrypts the secrets of a task. sealed may be empty.
func OpenSecrets(with Sealer, id task.ID, sealed []byte) (task.Secrets, error) {
	if len(sealed) == 0 {
		return task.Secrets{}, nil
	}
	plain, err := with.Open(sealed, []byte(id))
	if err != nil {
		return task.Secrets{}, err
	}
	var m ecsv1.Secrets
	if proto.Unmarshal(plain, &m) != nil { // its error could quote them
		return task.Secrets{}, fmt.Errorf("the decrypted secrets of task %s have an unexpected format", id)
	}
	return *wire.ToSecrets(&m), nil
}

// PermitStoredName refuses to store an image under a name that its owner would not be allowed to run.
func (a *Admission) PermitStoredName(owner, name string) error {
	err := PermitImage(a.Policy().Registries, a.State.Snapshot().CeilingsOf(owner), owner, name)
	if refused, ok := errors.AsType[*task.Error](err); ok { // these requests have no member to which the fault could point
		return &task.Error{Code: task.CodeForbidden, Message: refused.Faults[0].Detail + "; the entry ecs.internal allows stored images"}
	}
	return err
}
