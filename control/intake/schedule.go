package intake

import (
	"context"

	"ecs/control/batch"
	"ecs/control/codec"
	"ecs/control/state"
	"ecs/control/webhook/target"
	"ecs/internal/access"
	"ecs/internal/task"
)

// AdmitRun returns the template and the quota for a new run of a schedule, as if the caller retried the schedule's input
// now. It commits nothing. key is the idempotency key, and may be empty. This node's state must be current.
func (a *Admission) AdmitRun(ctx context.Context, input *state.Batch, caller access.Principal, key string) (_ *task.Task, quota int, _ error) {
	from := input.Template
	s := Submission{Caller: caller, Key: key, Retry: batch.Retry{Of: input},
		Request: codec.Request{API: from.API, Spec: from.Spec, Canonical: func() []byte { return []byte("run " + from.ID) }}}
	t, err := a.newTask(ctx, &s)
	if err == nil {
		err = a.specify(&t, &s)
	}
	if err != nil {
		return nil, 0, err
	}
	if t.CID == "" {
		t.CID = string(t.ID)
	}
	return &t, a.Policy().Limits.Quota(caller), nil
}

// AdmitAdoption checks that the caller could run a schedule's input with another webhook, which may be nil. It returns
// that webhook sealed, and commits nothing. This node's state must be current.
func (a *Admission) AdmitAdoption(
	ctx context.Context, input *state.Batch, caller access.Principal, webhook *target.Target,
) (sealed []byte, err error) {
	adopted, template := *input, *input.Template
	adopted.Template = &template
	if template.Webhook, err = a.sealWebhook(webhook, caller.Owner); err != nil {
		return nil, err
	}
	_, _, err = a.AdmitRun(ctx, &adopted, caller, "")
	return template.Webhook, err
}
